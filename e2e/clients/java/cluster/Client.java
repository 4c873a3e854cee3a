package cluster;

import java.util.Iterator;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** The operations that the cluster test needs from a library. */
abstract class Client {
  /** The keys of the events, and the messages as CHANNEL=MESSAGE, that have not been reported. */
  final Queue<String> received = new ConcurrentLinkedQueue<>();

  abstract void close();

  abstract void set(String key, String value);

  abstract String get(String key);

  abstract Iterator<String> scan(String pattern);

  abstract long count();

  abstract String loadScript(String source);

  abstract String runScript(String sha, String key);

  void watch() {
    throw new UnsupportedOperationException();
  }

  void subscribe(List<String> channels) {
    throw new UnsupportedOperationException();
  }

  void publish(String channel, String message) {
    throw new UnsupportedOperationException();
  }
}
