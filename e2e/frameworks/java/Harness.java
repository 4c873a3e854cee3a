import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.function.BooleanSupplier;
import java.util.function.IntConsumer;

/** Shared code for the Java test programs. ../README.md describes how to run them. */
final class Harness {
  static final int PORT = Integer.parseInt(System.getenv("REDIS_PORT"));
  static final Duration TIMEOUT = Duration.ofSeconds(90);

  private static final int PAUSE_MS = 100;
  private static final int STEPS_AFTER_STOP = 5;

  static {
    // The client's threads would otherwise keep the process alive after a failure.
    Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      System.exit(1);
    });
  }

  interface Check {
    void run() throws Exception;
  }

  static void check(String name, Check check) throws Exception {
    check.run();
    System.out.println("ok " + name);
  }

  static void expect(Object found, Object expected) {
    if (!Objects.equals(found, expected)) throw new AssertionError("expected " + expected + ", found " + found);
  }

  /** Waits until the condition holds. */
  static void until(String what, BooleanSupplier condition) throws InterruptedException {
    for (var deadline = Instant.now().plus(TIMEOUT); !condition.getAsBoolean(); Thread.sleep(PAUSE_MS)) {
      if (Instant.now().isAfter(deadline)) throw new AssertionError("timed out waiting until " + what);
    }
  }

  /** Calls the step with 0, 1, 2... until the test signals it to stop. Returns the number of steps. */
  static int keepWorking(IntConsumer step) throws InterruptedException {
    int done = 0;
    for (int left = STEPS_AFTER_STOP; left > 0; Thread.sleep(PAUSE_MS)) {
      step.accept(done);
      if (++done == 1) System.out.println("working");
      if (Files.exists(Path.of(System.getenv("STOP_FILE")))) left--;
    }
    return done;
  }
}
