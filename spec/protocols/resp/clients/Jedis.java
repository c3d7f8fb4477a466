import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import redis.clients.jedis.AbstractTransaction;
import redis.clients.jedis.Pipeline;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.params.IncrexParams;

class Jedis {
  static final String NAME = "jedis";
  static final int INCREMENTS = 10_000;

  public static void main(String[] arguments) throws InterruptedException {
    RedisClient client = RedisClient.create("127.0.0.1", Integer.parseInt(arguments[0]));
    long victim = Long.parseLong(arguments[1]);

    long one = client.incr(NAME);
    Pipeline pipeline = client.pipelined();
    pipeline.incr(NAME);
    pipeline.incr(NAME);
    List<Object> two = pipeline.syncAndReturnAll();
    AbstractTransaction transaction = client.multi();
    transaction.incr(NAME);
    transaction.incr(NAME);
    List<Object> three = transaction.exec();
    IncrexParams bounds = IncrexParams.increxParams().ubound(9).saturate();
    List<Object> first = List.of(one, two, three, client.increx(NAME, 10, bounds));

    AtomicInteger answered = new AtomicInteger();
    Set<Long> distinct = ConcurrentHashMap.newKeySet();
    ExecutorService threads = Executors.newFixedThreadPool(8);
    for (int i = 0; i < INCREMENTS; i++) {
      threads.execute(
          () -> {
            try {
              long value = client.incr(NAME + ":many");
              answered.incrementAndGet();
              distinct.add(value);
              if (value == INCREMENTS / 2) ProcessHandle.of(victim).ifPresent(ProcessHandle::destroyForcibly);
            } catch (JedisException error) {
              // The increment is applied once or not at all.
            }
          });
    }
    threads.shutdown();
    threads.awaitTermination(1, TimeUnit.MINUTES);
    String report = "{\"first\": %s, \"answered\": %s, \"distinct\": %d}";
    System.out.println(String.format(report, first, answered, distinct.size()));
    client.close();
  }
}
