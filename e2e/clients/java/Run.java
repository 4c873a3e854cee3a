import com.google.gson.GsonBuilder;
import com.google.gson.ToNumberPolicy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import redis.clients.jedis.AbstractPipeline;
import redis.clients.jedis.AbstractTransaction;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisProtocol;
import redis.clients.jedis.Response;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisDataException;
import redis.clients.jedis.params.ScanParams;
import redis.clients.jedis.resps.ScanResult;

/**
 * Runs a scenario with Jedis and prints the reply to each step as a line of JSON. ../README.md
 * describes the format.
 *
 * <pre>java Run HOST:PORT plain|cluster 2|3 SCENARIO</pre>
 */
final class Run {
  private final UnifiedJedis client;
  private final UnifiedJedis other;
  private final Call call = new Call();

  private Run(String address, boolean clustered, RedisProtocol protocol) {
    client = connect(HostAndPort.from(address), clustered, protocol);
    other = connect(HostAndPort.from(address), clustered, protocol);
  }

  public static void main(String[] arguments) throws Exception {
    var protocol = arguments[2].equals("3") ? RedisProtocol.RESP3 : RedisProtocol.RESP2;
    var run = new Run(arguments[0], arguments[1].equals("cluster"), protocol);
    var json = new GsonBuilder().setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE).serializeNulls().create();
    for (var step : json.fromJson(Files.readString(Path.of(arguments[3])), List.class)) {
      System.out.println(json.toJson(run.answer(new Step((Map<?, ?>) step))));
    }
    System.exit(0);
  }

  private static UnifiedJedis connect(HostAndPort address, boolean clustered, RedisProtocol protocol) {
    var config = DefaultJedisClientConfig.builder().protocol(protocol).build();
    return clustered
        ? RedisClusterClient.builder().nodes(Set.of(address)).clientConfig(config).build()
        : RedisClient.builder().hostAndPort(address).clientConfig(config).build();
  }

  private Map<String, Object> answer(Step step) {
    var answer = new LinkedHashMap<String, Object>();
    try {
      call.raw = false;
      var reply = Neutral.of(play(step));
      call.keep(step, reply);
      answer.put("reply", reply);
      answer.put("raw", call.raw);
    } catch (JedisDataException error) {
      answer.put("error", error.getMessage());
    } catch (Exception error) {
      // Any other exception that the library throws for a reply also counts as a result.
      answer.put("error", error.toString());
    }
    return answer;
  }

  private Object play(Step step) throws Exception {
    if (step.has("wait")) {
      Thread.sleep(step.number("wait"));
      return null;
    }
    if (step.has("transaction")) return transaction(step);
    if (step.has("pipeline")) {
      try (AbstractPipeline pipeline = client.pipelined()) {
        var replies = all(pipeline, step.commands("pipeline"));
        pipeline.sync();
        return replies;
      }
    }
    if (step.has("iterate")) return iterate(step.command("iterate"));
    if (step.has("meanwhile")) {
      new Thread(() -> {
        pause();
        new Call(call).method(other, step.command("meanwhile"));
      }).start();
    }
    return step.has("raw") ? call.raw(client, step.command("raw")) : call.method(client, step.command("do"));
  }

  private Object transaction(Step step) {
    try (AbstractTransaction transaction = client.transaction(!step.has("watch"))) {
      if (step.has("watch")) {
        transaction.watch(step.command("watch").toArray(String[]::new));
        if (step.has("meanwhile")) call.method(other, step.command("meanwhile"));
        transaction.multi();
      }
      var replies = all(transaction, step.commands("transaction"));
      return transaction.exec() == null ? null : replies;
    }
  }

  private List<Response<?>> all(Object pipeline, List<List<Object>> commands) {
    var replies = new ArrayList<Response<?>>();
    for (var command : commands) replies.add((Response<?>) call.method(pipeline, command));
    return replies;
  }

  private Object iterate(List<Object> command) {
    var options = (Map<?, ?>) command.get(command.size() - 1);
    var match = (String) options.get("MATCH");
    var count = ((Long) options.get("COUNT")).intValue();
    if (command.get(0).equals("SCAN")) {
      var kind = (String) options.get("TYPE");
      var scan = kind == null ? client.scanIteration(count, match) : client.scanIteration(count, match, kind);
      return scan.collect(new ArrayList<>());
    }
    var key = (String) command.get(1);
    var how = new ScanParams().match(match).count(count);
    var found = new ArrayList<Object>();
    var cursor = ScanParams.SCAN_POINTER_START;
    do {
      ScanResult<?> page = command.get(0).equals("HSCAN") ? client.hscan(key, cursor, how) : client.sscan(key, cursor, how);
      found.addAll(page.getResult());
      cursor = page.getCursor();
    } while (!cursor.equals(ScanParams.SCAN_POINTER_START));
    return found;
  }

  private static void pause() {
    try {
      Thread.sleep(100);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  /** One step of a scenario, as parsed from JSON. */
  record Step(Map<?, ?> fields) {
    boolean has(String name) {
      return fields.containsKey(name);
    }

    long number(String name) {
      return (Long) fields.get(name);
    }

    @SuppressWarnings("unchecked")
    List<Object> command(String name) {
      return (List<Object>) fields.get(name);
    }

    @SuppressWarnings("unchecked")
    List<List<Object>> commands(String name) {
      return (List<List<Object>>) fields.get(name);
    }
  }
}
