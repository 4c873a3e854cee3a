package cluster;

import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScanArgs;
import io.lettuce.core.ScanIterator;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisAdvancedClusterCommands;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode.NodeFlag;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;

/** Runs the steps of the cluster test with Lettuce. */
final class WithLettuce extends Client {
  private final RedisClusterClient cluster;
  private final RedisAdvancedClusterCommands<String, String> commands;

  public static void main(String[] arguments) {
    new Steps(WithLettuce::new).serve();
  }

  private WithLettuce(List<String> seeds, boolean readsReplicas) {
    var addresses = seeds.stream().map(seed -> RedisURI.create("redis://" + seed)).toList();
    cluster = RedisClusterClient.create(addresses);

    // Without these two options, Lettuce keeps using a failed node of a Redis Cluster too.
    var refresh =
        ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(5));
    cluster.setOptions(
        ClusterClientOptions.builder()
            .topologyRefreshOptions(refresh.build())
            .nodeFilter(node -> !node.is(NodeFlag.FAIL) && !node.is(NodeFlag.EVENTUAL_FAIL))
            .build());

    var connection = cluster.connect();
    if (readsReplicas) {
      connection.setReadFrom(ReadFrom.REPLICA_PREFERRED);
    }
    commands = connection.sync();
  }

  @Override
  void close() {
    cluster.shutdown();
  }

  @Override
  void set(String key, String value) {
    commands.set(key, value);
  }

  @Override
  String get(String key) {
    return commands.get(key);
  }

  @Override
  Iterator<String> scan(String pattern) {
    return ScanIterator.scan(commands, ScanArgs.Builder.matches(pattern).limit(100));
  }

  @Override
  long count() {
    return commands.dbsize();
  }

  @Override
  String loadScript(String source) {
    return commands.scriptLoad(source);
  }

  @Override
  String runScript(String sha, String key) {
    return commands.evalsha(sha, ScriptOutputType.VALUE, key);
  }

  @Override
  void watch() {
    var connection = cluster.connectPubSub();
    connection.setNodeMessagePropagation(true);
    connection.addListener(
        new RedisPubSubAdapter<>() {
          @Override
          public void message(String channel, String key) {
            received.add(key);
          }
        });
    connection.sync().upstream().commands().subscribe("__keyevent@0__:set");
  }

  @Override
  void subscribe(List<String> channels) {
    var connection = cluster.connectPubSub();
    connection.setNodeMessagePropagation(true);
    connection.addListener(
        new RedisPubSubAdapter<>() {
          @Override
          public void smessage(String channel, String message) {
            received.add(channel + "=" + message);
          }
        });
    channels.forEach(connection.sync()::ssubscribe);
  }

  @Override
  void publish(String channel, String message) {
    commands.spublish(channel, message);
  }
}
