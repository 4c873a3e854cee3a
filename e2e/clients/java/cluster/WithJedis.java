package cluster;

import java.util.Iterator;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.ClusterCommandObjects;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisProtocol;

/** Runs the steps of the cluster test with Jedis. */
final class WithJedis extends Client {
  private final ClusterCommandObjects commands = new ClusterCommandObjects(RedisProtocol.RESP3);
  private final RedisClusterClient cluster;
  private final boolean readsReplicas;

  public static void main(String[] arguments) {
    new Steps(WithJedis::new).serve();
  }

  private WithJedis(List<String> seeds, boolean readsReplicas) {
    var config = DefaultJedisClientConfig.builder();
    if (readsReplicas) {
      config.readOnlyForRedisClusterReplicas();
    }
    var nodes = seeds.stream().map(HostAndPort::from).collect(Collectors.toSet());
    this.cluster = RedisClusterClient.builder().nodes(nodes).clientConfig(config.build()).build();
    this.readsReplicas = readsReplicas;
  }

  @Override
  void close() {
    cluster.close();
  }

  @Override
  void set(String key, String value) {
    cluster.set(key, value);
  }

  @Override
  String get(String key) {
    return readsReplicas ? cluster.executeCommandToReplica(commands.get(key)) : cluster.get(key);
  }

  @Override
  Iterator<String> scan(String pattern) {
    var scan = cluster.scanIteration(100, pattern);
    return Stream.generate(() -> scan.isIterationCompleted() ? null : scan.nextBatchList())
        .takeWhile(page -> page != null)
        .flatMap(page -> page.stream())
        .iterator();
  }

  @Override
  long count() {
    return cluster.dbSize();
  }

  @Override
  String loadScript(String source) {
    return cluster.scriptLoad(source);
  }

  @Override
  String runScript(String sha, String key) {
    return (String) cluster.evalsha(sha, 1, key);
  }
}
