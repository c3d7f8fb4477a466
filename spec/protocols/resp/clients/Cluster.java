import java.time.Duration;
import java.util.Arrays;
import java.util.Scanner;
import java.util.stream.Collectors;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.exceptions.JedisException;

class Cluster {
  public static void main(String[] arguments) {
    var nodes = Arrays.stream(arguments).skip(1).map(port -> HostAndPort.from("127.0.0.1:" + port));
    var builder = RedisClusterClient.builder().nodes(nodes.collect(Collectors.toSet()));
    try (var client = builder.topologyRefreshPeriod(Duration.ofSeconds(1)).build()) {
      for (var lines = new Scanner(System.in); lines.hasNextLine(); lines.nextLine()) {
        try {
          System.out.println(client.incr(arguments[0]));
        } catch (JedisException error) {
          System.out.println(error);
        }
      }
    }
  }
}
