import java.util.List;
import java.util.function.Consumer;
import org.json.JSONArray;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisProtocol;
import redis.clients.jedis.json.JsonSetParams;
import redis.clients.jedis.json.Path;
import redis.clients.jedis.json.Path2;

/** Tests the JSON API of Jedis with RESP2 and RESP3. Jedis has no method for JSON.MSET. */
// Jedis has deprecated its methods for legacy paths, but applications still use them.
@SuppressWarnings("deprecation")
public final class JedisJsonApp {
  private static final String KEY = "jedis-json:order";
  private static final String OTHER_KEY = "jedis-json:other";
  private static final String ORDER = """
      {"customer":"Zo\u00eb","paid":false,"total":10,"tags":["a"]}""";
  private static final Path2 TOTAL = Path2.of("$.total");
  private static final Path2 TAGS = Path2.of("$.tags");

  public static void main(String[] arguments) throws Exception {
    Harness.check("steady work", JedisJsonApp::steadyWork);
    check("paths", JedisJsonApp::paths);
    check("scalars", JedisJsonApp::scalars);
    check("arrays", JedisJsonApp::arrays);
    check("merging", JedisJsonApp::merging);
    check("several keys", JedisJsonApp::severalKeys);
    check("types", JedisJsonApp::types);
    check("deletion", JedisJsonApp::deletion);
    System.exit(0);
  }

  private static RedisClient connect(RedisProtocol protocol) {
    var config = DefaultJedisClientConfig.builder()
        .protocol(protocol)
        .timeoutMillis((int) Harness.TIMEOUT.toMillis())
        .build();
    return RedisClient.builder().hostAndPort("127.0.0.1", Harness.PORT).clientConfig(config).build();
  }

  /** Runs the body on a fresh document, once with each protocol. */
  private static void check(String name, Consumer<RedisClient> body) throws Exception {
    for (var protocol : List.of(RedisProtocol.RESP2, RedisProtocol.RESP3)) {
      try (var client = connect(protocol)) {
        Harness.expect(client.jsonSet(KEY, ORDER), "OK");
        Harness.check(name + " with " + protocol, () -> body.accept(client));
      }
    }
  }

  private static void steadyWork() throws Exception {
    try (var client = connect(RedisProtocol.RESP3)) {
      int count = Harness.keepWorking(n -> client.jsonSet("jedis-json:step:" + n, n));
      for (int n = 0; n < count; n++) {
        Harness.expect(client.jsonGet("jedis-json:step:" + n, Integer.class), n);
      }
    }
  }

  private static void paths(RedisClient client) {
    Harness.expect(client.jsonGetAsPlainString(KEY, Path.ROOT_PATH), ORDER);
    Harness.expect(client.jsonSet(KEY, TOTAL, 11), "OK");
    Harness.expect(client.jsonGet(KEY, Integer.class, Path.of(".total")), 11);
    Harness.expect(client.jsonSet(KEY, Path.of(".total"), 12), "OK");
    Harness.expect(client.jsonGet(KEY, TOTAL).toString(), "[12]");
    Harness.expect(client.jsonGet(KEY, Path2.of("$.tags[?(@ == 'a')]")).toString(), "[\"a\"]");
    Harness.expect(client.jsonSet(KEY, TOTAL, 0, JsonSetParams.jsonSetParams().nx()), null);
  }

  private static void scalars(RedisClient client) {
    // The reply is a JSONArray with RESP2 and a List with RESP3, which print the same.
    Harness.expect(client.jsonNumIncrBy(KEY, TOTAL, 2.5).toString(), "[12.5]");
    Harness.expect(client.jsonToggle(KEY, Path2.of("$.paid")), List.of(true));
    Harness.expect(client.jsonToggle(KEY, Path.of(".paid")), "false");
  }

  private static void arrays(RedisClient client) {
    Harness.expect(client.jsonArrAppendWithEscape(KEY, TAGS, "c", "d"), List.of(3L));
    Harness.expect(client.jsonArrInsertWithEscape(KEY, TAGS, 1, "b"), List.of(4L));
    Harness.expect(client.jsonArrIndexWithEscape(KEY, TAGS, "c"), List.of(2L));
    Harness.expect(client.jsonArrPop(KEY, TAGS), List.of("d"));
    Harness.expect(client.jsonArrTrim(KEY, TAGS, 1, 2), List.of(2L));
    Harness.expect(client.jsonArrLen(KEY, Path.of(".tags")), 2L);
    Harness.expect(client.jsonGet(KEY, Path.of(".tags")), List.of("b", "c"));
  }

  private static void merging(RedisClient client) {
    var patch = """
        {"customer":null,"paid":true,"tags":null,"note":"x"}""";
    var merged = """
        {"paid":true,"total":10,"note":"x"}""";

    Harness.expect(client.jsonMerge(KEY, Path2.ROOT_PATH, patch), "OK");
    Harness.expect(client.jsonGetAsPlainString(KEY, Path.ROOT_PATH), merged);
  }

  private static void severalKeys(RedisClient client) {
    Harness.expect(client.jsonSet(OTHER_KEY, "{\"total\":2}"), "OK");

    List<JSONArray> totals = client.jsonMGet(TOTAL, KEY, OTHER_KEY, "jedis-json:missing");
    Harness.expect(totals.toString(), "[[10], [2], null]");
  }

  private static void types(RedisClient client) {
    var expected = List.of(String.class, boolean.class, int.class, List.class);
    Harness.expect(client.jsonType(KEY, Path2.of("$.*")), expected);
  }

  private static void deletion(RedisClient client) {
    Harness.expect(client.jsonDel(KEY, TAGS), 1L);
    Harness.expect(client.jsonGet(KEY, TAGS).toString(), "[]");
    Harness.expect(client.jsonDel(KEY), 1L);
    Harness.expect(client.jsonGet(KEY), null);
  }
}
