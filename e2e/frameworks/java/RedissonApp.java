import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.redisson.Redisson;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.api.TransactionOptions;
import org.redisson.config.Config;

/**
 * Tests Redisson: maps with expiry, locks, delayed queues, sorted sets, topics, rate limits and
 * transactions.
 */
public final class RedissonApp {
  private static final long TIMEOUT_MS = Harness.TIMEOUT.toMillis();
  private static RedissonClient redisson;

  public static void main(String[] arguments) throws Exception {
    var config = new Config().setNettyThreads(2);
    config.useSingleServer()
        .setAddress("redis://127.0.0.1:" + Harness.PORT)
        .setConnectTimeout((int) TIMEOUT_MS)
        .setSubscriptionTimeout((int) TIMEOUT_MS)
        .setTimeout((int) TIMEOUT_MS);
    redisson = Redisson.create(config);
    Harness.check("steady work", RedissonApp::steadyWork);
    Harness.check("locks", RedissonApp::locks);
    Harness.check("delays", RedissonApp::delays);
    Harness.check("priorities", RedissonApp::priorities);
    Harness.check("topics", RedissonApp::topics);
    Harness.check("rate limits", RedissonApp::rateLimits);
    Harness.check("transactions", RedissonApp::transactions);
    System.exit(0);
  }

  private static void steadyWork() throws Exception {
    var map = redisson.getMapCache("redisson:squares");
    int count = Harness.keepWorking(n -> map.put(n, n * n, 1, TimeUnit.HOURS));
    for (int n = 0; n < count; n++) Harness.expect(map.get(n), n * n);
    map.put(0, 0, 300, TimeUnit.MILLISECONDS);
    Harness.until("the entry has expired", () -> map.get(0) == null);
  }

  private static void locks() throws Exception {
    var pool = Executors.newFixedThreadPool(3);
    var counter = redisson.getAtomicLong("redisson:counter");
    var writeLock = redisson.getReadWriteLock("redisson:read-write").writeLock();
    for (var lock : List.of(redisson.getLock("redisson:lock"), redisson.getFairLock("redisson:fair"), writeLock)) {
      Runnable increment = () -> {
        lock.lock();
        counter.set(counter.get() + 1);
        lock.unlock();
      };
      for (var task : Stream.generate(() -> pool.submit(increment)).limit(9).toList()) task.get();
      Harness.expect(counter.getAndDelete(), 9L);
    }
  }

  @SuppressWarnings("deprecation") // Its successor is in the commercial edition only.
  private static void delays() throws Exception {
    var queue = redisson.getBlockingQueue("redisson:mails");
    var delayed = redisson.getDelayedQueue(queue);
    delayed.offer("tomorrow", 1, TimeUnit.DAYS);
    delayed.offer("soon", 500, TimeUnit.MILLISECONDS);
    Harness.expect(queue.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS), "soon");
    Harness.expect(delayed.readAll(), List.of("tomorrow"));
  }

  private static void priorities() {
    var jobs = redisson.getScoredSortedSet("redisson:ranked");
    for (int priority : List.of(3, 1, 2)) jobs.add(priority, "job " + priority);
    Harness.expect(List.copyOf(jobs.pollFirst(3)), List.of("job 1", "job 2", "job 3"));
  }

  private static void topics() throws Exception {
    var topic = redisson.getTopic("redisson:news");
    var received = new CompletableFuture<String>();
    topic.addListener(String.class, (channel, message) -> received.complete(message));
    Harness.expect(topic.publish("hello"), 1L);
    Harness.expect(received.get(TIMEOUT_MS, TimeUnit.MILLISECONDS), "hello");
  }

  private static void rateLimits() {
    var limiter = redisson.getRateLimiter("redisson:limiter");
    limiter.trySetRate(RateType.OVERALL, 2, Duration.ofHours(1));
    Harness.expect(Stream.generate(limiter::tryAcquire).limit(3).toList(), List.of(true, true, false));
  }

  private static void transactions() {
    var transaction = redisson.createTransaction(TransactionOptions.defaults()
        .timeout(TIMEOUT_MS, TimeUnit.MILLISECONDS)
        .responseTimeout(TIMEOUT_MS, TimeUnit.MILLISECONDS));
    transaction.getMap("redisson:orders").put(1, "tea");
    transaction.getBucket("redisson:stock").set(9);
    Harness.expect(redisson.getBucket("redisson:stock").get(), null);
    transaction.commit();
    Harness.expect(redisson.getMap("redisson:orders").get(1), "tea");
    Harness.expect(redisson.getBucket("redisson:stock").get(), 9);
  }
}
