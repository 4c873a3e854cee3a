import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import redis.clients.jedis.StreamEntryID;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.params.XAddParams;
import redis.clients.jedis.params.XAutoClaimParams;
import redis.clients.jedis.params.XClaimParams;
import redis.clients.jedis.params.XPendingParams;
import redis.clients.jedis.params.XReadGroupParams;
import redis.clients.jedis.params.XReadParams;
import redis.clients.jedis.params.XTrimParams;
import redis.clients.jedis.resps.StreamConsumerInfo;
import redis.clients.jedis.resps.StreamGroupInfo;

/** The stream methods, for which Jedis has dedicated argument and result types. */
final class Streams {
  private final List<Object> arguments;
  private final Map<String, Object> options;

  private Streams(List<Object> arguments, Map<String, Object> options) {
    this.arguments = arguments;
    this.options = options;
  }

  static Object call(UnifiedJedis client, String name, List<Object> arguments, Map<String, Object> options) {
    var some = new Streams(arguments, options);
    var reply = some.call(client, name, arguments.get(0).toString());
    return reply == null ? Neutral.NOTHING : reply;
  }

  private Object call(UnifiedJedis client, String name, String key) {
    return switch (name) {
      case "XADD" -> client.xadd(key, adding(), fields());
      case "XLEN" -> client.xlen(key);
      case "XRANGE" -> options.isEmpty()
          ? client.xrange(key, text(1), text(2))
          : client.xrange(key, text(1), text(2), option("COUNT"));
      case "XREVRANGE" -> client.xrevrange(key, text(1), text(2));
      case "XDEL" -> client.xdel(key, ids(1));
      case "XTRIM" -> client.xtrim(key, new XTrimParams().maxLen(option("MAXLEN")));
      case "XREAD" -> client.xreadAsMap(reading(), streams(1));
      case "XREADGROUP" -> client.xreadGroupAsMap(text(1), text(2), readingInGroup(), streams(4));
      case "XACK" -> client.xack(key, text(1), ids(2));
      case "XPENDING" -> arguments.size() == 2 ? pending(client, key) : pendingEntries(client, key);
      case "XCLAIM" -> options.isEmpty()
          ? client.xclaim(key, text(1), text(2), number(3), new XClaimParams(), ids(4))
          : client.xclaimJustId(key, text(1), text(2), number(3), new XClaimParams(), ids(4));
      case "XAUTOCLAIM" -> claimed(client, key);
      case "XGROUP CREATE" -> client.xgroupCreate(key, text(1), id(2), options.containsKey("MKSTREAM"));
      case "XGROUP SETID" -> client.xgroupSetID(key, text(1), id(2));
      case "XGROUP DESTROY" -> client.xgroupDestroy(key, text(1));
      case "XGROUP CREATECONSUMER" -> client.xgroupCreateConsumer(key, text(1), text(2));
      case "XGROUP DELCONSUMER" -> client.xgroupDelConsumer(key, text(1), text(2));
      case "XINFO STREAM" -> client.xinfoStream(key).getStreamInfo();
      case "XINFO GROUPS" -> client.xinfoGroups(key).stream().map(StreamGroupInfo::getGroupInfo).toList();
      case "XINFO CONSUMERS" -> client.xinfoConsumers2(key, text(1)).stream().map(StreamConsumerInfo::getConsumerInfo).toList();
      default -> throw new IllegalArgumentException(name + " is new here");
    };
  }

  private XAddParams adding() {
    var how = new XAddParams().id(text(1));
    if (options.containsKey("MAXLEN")) how.maxLen(option("MAXLEN"));
    return options.containsKey("NOMKSTREAM") ? how.noMkStream() : how;
  }

  private XReadParams reading() {
    var how = new XReadParams();
    if (options.containsKey("COUNT")) how.count(option("COUNT"));
    return options.containsKey("BLOCK") ? how.block(option("BLOCK")) : how;
  }

  private XReadGroupParams readingInGroup() {
    var how = new XReadGroupParams();
    if (options.containsKey("COUNT")) how.count(option("COUNT"));
    return options.containsKey("BLOCK") ? how.block(option("BLOCK")) : how;
  }

  private Object pending(UnifiedJedis client, String key) {
    var all = client.xpending(key, text(1));
    var consumers = new ArrayList<>();
    new TreeMap<>(all.getConsumerMessageCount()).forEach((name, count) -> consumers.add(List.of(name, count.toString())));
    return List.of(all.getTotal(), all.getMinId(), all.getMaxId(), consumers);
  }

  private Object pendingEntries(UnifiedJedis client, String key) {
    var which = new XPendingParams(text(2), text(3), (int) number(4));
    return client.xpending(key, text(1), which).stream()
        .map(one -> List.of(one.getID(), one.getConsumerName(), one.getIdleTime(), one.getDeliveredTimes()))
        .toList();
  }

  /** Jedis omits the third part of the reply, which lists the deleted ids. */
  private Object claimed(UnifiedJedis client, String key) {
    var how = new XAutoClaimParams().count(option("COUNT"));
    var claimed = client.xautoclaim(key, text(1), text(2), number(3), id(4), how);
    return List.of(claimed.getKey(), claimed.getValue(), List.of());
  }

  private Map<String, String> fields() {
    var fields = new LinkedHashMap<String, String>();
    for (var index = 2; index < arguments.size(); index += 2) fields.put(text(index), text(index + 1));
    return fields;
  }

  private Map<String, StreamEntryID> streams(int from) {
    var streams = new LinkedHashMap<String, StreamEntryID>();
    var count = (arguments.size() - from) / 2;
    for (var index = from; index < from + count; index++) streams.put(text(index), id(index + count));
    return streams;
  }

  private String text(int index) {
    return arguments.get(index).toString();
  }

  private long number(int index) {
    return (Long) arguments.get(index);
  }

  private int option(String name) {
    return ((Long) options.get(name)).intValue();
  }

  private StreamEntryID id(int index) {
    return switch (text(index)) {
      case "$" -> StreamEntryID.XREAD_NEW_ENTRY;
      case ">" -> StreamEntryID.XREADGROUP_UNDELIVERED_ENTRY;
      case "0" -> new StreamEntryID(0, 0);
      default -> new StreamEntryID(text(index));
    };
  }

  private StreamEntryID[] ids(int from) {
    var ids = new StreamEntryID[arguments.size() - from];
    for (var index = 0; index < ids.length; index++) ids[index] = id(from + index);
    return ids;
  }
}
