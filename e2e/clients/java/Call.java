import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisException;

/**
 * Finds the Jedis method for a scenario's command, on clients, pipelines and transactions alike.
 */
final class Call {
  private final Map<String, String> kept;

  /** Whether the last reply is the server's raw reply, rather than a structure built by Jedis. */
  boolean raw;

  Call() {
    kept = new HashMap<>();
  }

  /** Creates a copy for use on another thread. */
  Call(Call call) {
    kept = call.kept;
  }

  void keep(Run.Step step, Object reply) {
    if (!step.has("keep")) return;
    ((Map<?, ?>) step.fields().get("keep")).forEach((name, path) -> {
      var part = reply;
      for (var index : (List<?>) path) part = ((List<?>) part).get(((Long) index).intValue());
      kept.put((String) name, String.valueOf(part));
    });
  }

  Object method(Object client, List<Object> command) {
    var name = (String) command.get(0);
    var arguments = new ArrayList<Object>();
    var options = new LinkedHashMap<String, Object>();
    for (var part : command.subList(1, command.size())) {
      if (part instanceof Map<?, ?> some) {
        some.forEach((option, value) -> options.put((String) option, argument(value)));
      } else {
        arguments.add(argument(part));
      }
    }
    var text = arguments.stream().allMatch(Call::isText);
    if (name.startsWith("X")) {
      return text ? Streams.call((UnifiedJedis) client, name, arguments, options) : raw((UnifiedJedis) client, command);
    }
    if (name.equals("BLPOP") || name.equals("BRPOP")) arguments.add(0, arguments.remove(arguments.size() - 1));
    // Options are part of the name, as in setGet and hrandfieldWithValues.
    for (var option : List.of("GET", "WITHVALUES")) if (options.remove(option) != null) name += option;
    var called = name.replace(" ", "");
    return Arrays.stream(client.getClass().getMethods())
        .filter(method -> method.getName().equalsIgnoreCase(called))
        .sorted(Comparator.comparing(Method::toString))
        .map(method -> new Fitting(method, text, arguments, options))
        .filter(Fitting::fits)
        .findFirst()
        .map(fitting -> invoke(client, fitting))
        .orElseGet(() -> raw((UnifiedJedis) client, command));
  }

  Object raw(UnifiedJedis client, List<Object> command) {
    raw = true;
    var words = new ArrayList<byte[]>();
    for (var name : ((String) command.get(0)).split(" ")) words.add(bytes(name));
    for (var part : command.subList(1, command.size())) {
      if (part instanceof Map<?, ?> some) {
        some.forEach((option, value) -> {
          words.add(bytes((String) option));
          if (value != Boolean.TRUE) words.add(bytes(argument(value).toString()));
        });
      } else {
        words.add(bytes(argument(part).toString()));
      }
    }
    var name = words.remove(0);
    // The cluster client has to be told which argument is a key.
    var arguments = new CommandArguments(() -> name).key(words.remove(0));
    return client.executeCommand(arguments.addObjects(words));
  }

  private Object argument(Object value) {
    return value instanceof String text && text.length() > 1 && text.startsWith("$") ? kept.get(text.substring(1)) : value;
  }

  private static Object invoke(Object client, Fitting fitting) {
    try {
      fitting.method.setAccessible(true);
      return Optional.ofNullable(fitting.method.invoke(client, fitting.values)).orElse(Neutral.NOTHING);
    } catch (InvocationTargetException error) {
      throw error.getCause() instanceof JedisException cause ? cause : new IllegalStateException(error.getCause());
    } catch (IllegalAccessException error) {
      throw new IllegalStateException(error);
    }
  }

  /** Each character in a scenario's strings represents one byte. */
  static byte[] bytes(String text) {
    return text.getBytes(StandardCharsets.ISO_8859_1);
  }

  /** Jedis has two overloads of each method, one for strings and one for bytes. */
  private static boolean isText(Object argument) {
    return !(argument instanceof String text) || text.chars().allMatch(character -> character < 128);
  }
}
