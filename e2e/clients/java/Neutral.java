import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import redis.clients.jedis.Response;
import redis.clients.jedis.StreamEntryID;
import redis.clients.jedis.exceptions.JedisDataException;
import redis.clients.jedis.resps.StreamEntry;

/** Converts a reply parsed by Jedis to the scenario format. */
final class Neutral {
  static final Object NOTHING = new Object();

  private Neutral() {}

  static Object of(Object reply) {
    if (reply == NOTHING) return null;
    if (reply instanceof byte[] bytes) return new String(bytes, StandardCharsets.ISO_8859_1);
    if (reply instanceof StreamEntryID id) return id.toString();
    if (reply instanceof StreamEntry entry) return List.of(entry.getID().toString(), of(entry.getFields()));
    if (reply instanceof Response<?> response) return response(response);
    if (reply instanceof JedisDataException error) return Map.of("error", error.getMessage());
    if (reply instanceof Map<?, ?> map) return pairs(map.entrySet());
    if (reply instanceof Map.Entry<?, ?> entry) return list(List.of(entry.getKey(), entry.getValue()));
    if (reply instanceof Collection<?> some) {
      var paired = !some.isEmpty() && some.stream().allMatch(Map.Entry.class::isInstance);
      return paired ? pairs(some) : list(some);
    }
    return reply;
  }

  private static Object response(Response<?> response) {
    try {
      return of(response.get());
    } catch (JedisDataException error) {
      return of(error);
    }
  }

  private static Object list(Collection<?> some) {
    var list = new ArrayList<>();
    for (var one : some) list.add(of(one));
    return list;
  }

  private static Object pairs(Collection<?> entries) {
    var pairs = new LinkedHashMap<>();
    for (var entry : entries) pairs.put(of(((Map.Entry<?, ?>) entry).getKey()), of(((Map.Entry<?, ?>) entry).getValue()));
    return pairs;
  }
}
