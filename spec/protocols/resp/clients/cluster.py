import sys

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

key, *ports = sys.argv[1:]
client = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in ports])
for _ in sys.stdin:
    try:
        print(client.incr(key), flush=True)
    except (RedisError, RedisClusterException) as error:
        print(repr(error), flush=True)
