import java.lang.reflect.Method;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Maps a command's arguments and options to the parameters of a Jedis method, if they fit. */
final class Fitting {
  final Method method;
  final Object[] values;
  private final boolean text;
  private final Deque<Object> arguments;
  private final Map<String, Object> options;
  private boolean fits = true;

  Fitting(Method method, boolean text, List<Object> arguments, Map<String, Object> options) {
    this.method = method;
    this.text = text;
    this.arguments = new ArrayDeque<>(arguments);
    this.options = new HashMap<>(options);
    values = Arrays.stream(method.getParameterTypes()).map(this::value).toArray();
  }

  boolean fits() {
    return fits && arguments.isEmpty() && options.isEmpty();
  }

  private Object value(Class<?> parameter) {
    if (parameter == (text ? String.class : byte[].class)) return word();
    if (parameter == (text ? String[].class : byte[][].class)) return words();
    if (parameter == Map.class) return pairs();
    if (parameter == long.class) return number();
    if (parameter == int.class) return (int) number();
    if (parameter == double.class) return (double) number();
    if (parameter.isEnum()) return constant(parameter);
    return parameter.getName().contains(".params.") ? parameters(parameter) : none();
  }

  private Object none() {
    fits = false;
    return null;
  }

  private Object word() {
    if (!(arguments.peek() instanceof String)) return none();
    var word = (String) arguments.remove();
    return text ? word : Call.bytes(word);
  }

  private Object words() {
    if (arguments.isEmpty() || !arguments.stream().allMatch(String.class::isInstance)) return none();
    var words = arguments.stream().map(String.class::cast);
    var all = text ? words.toArray(String[]::new) : words.map(Call::bytes).toArray(byte[][]::new);
    arguments.clear();
    return all;
  }

  private Object pairs() {
    var pairs = new HashMap<>();
    while (arguments.size() > 1) pairs.put(word(), word());
    return pairs;
  }

  private long number() {
    if (arguments.peek() instanceof Long) return (Long) arguments.remove();
    none();
    return 0;
  }

  /** Converts an argument to an enum constant: the end of a list, or an expiry condition. */
  private Object constant(Class<?> parameter) {
    var name = options.isEmpty() ? arguments.peek() : options.keySet().iterator().next();
    for (var constant : parameter.getEnumConstants()) {
      if (constant.toString().equals(name)) {
        if (options.remove(name) == null) arguments.remove();
        return constant;
      }
    }
    return none();
  }

  private Object parameters(Class<?> parameter) {
    try {
      var parameters = parameter.getConstructor().newInstance();
      for (var option : options.entrySet()) set(parameters, option.getKey(), option.getValue());
      options.clear();
      return parameters;
    } catch (ReflectiveOperationException missing) {
      return none();
    }
  }

  private static void set(Object parameters, String name, Object value) throws ReflectiveOperationException {
    for (var method : parameters.getClass().getMethods()) {
      if (!method.getName().equalsIgnoreCase(name) || method.isBridge()) continue;
      if (value == Boolean.TRUE) method.invoke(parameters);
      else method.invoke(parameters, value);
      return;
    }
    throw new NoSuchMethodException(name);
  }
}
