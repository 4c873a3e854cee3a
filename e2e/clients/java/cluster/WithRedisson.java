package cluster;

import java.util.Iterator;
import java.util.List;
import org.redisson.Redisson;
import org.redisson.api.RScript;
import org.redisson.api.RedissonClient;
import org.redisson.api.listener.SetObjectListener;
import org.redisson.api.options.KeysScanOptions;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** Runs the steps of the cluster test with Redisson, which reads from replicas by default. */
final class WithRedisson extends Client {
  private final RedissonClient cluster;

  public static void main(String[] arguments) {
    new Steps((seeds, readsReplicas) -> new WithRedisson(seeds)).serve();
  }

  private WithRedisson(List<String> seeds) {
    var config = new Config().setCodec(StringCodec.INSTANCE);
    var servers = config.useClusterServers();
    seeds.forEach(seed -> servers.addNodeAddress("redis://" + seed));
    cluster = Redisson.create(config);
  }

  @Override
  void close() {
    cluster.shutdown();
  }

  @Override
  void set(String key, String value) {
    cluster.getBucket(key).set(value);
  }

  @Override
  String get(String key) {
    return cluster.<String>getBucket(key).get();
  }

  @Override
  Iterator<String> scan(String pattern) {
    var options = KeysScanOptions.defaults().pattern(pattern).chunkSize(100);
    return cluster.getKeys().getKeys(options).iterator();
  }

  @Override
  long count() {
    return cluster.getKeys().count();
  }

  @Override
  String loadScript(String source) {
    return cluster.getScript().scriptLoad(source);
  }

  @Override
  String runScript(String sha, String key) {
    return cluster
        .getScript()
        .evalSha(key, RScript.Mode.READ_WRITE, sha, RScript.ReturnType.VALUE, List.of(key));
  }

  @Override
  void watch() {
    cluster.getKeys().addListener((SetObjectListener) received::add);
  }

  @Override
  void subscribe(List<String> channels) {
    for (var channel : channels) {
      var topic = cluster.getShardedTopic(channel);
      topic.addListener(String.class, (from, message) -> received.add(from + "=" + message));
    }
  }

  @Override
  void publish(String channel, String message) {
    cluster.getShardedTopic(channel).publish(message);
  }
}
