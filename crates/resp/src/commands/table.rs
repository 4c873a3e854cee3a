//! The table itself: one line for each command, ordered by name.

use super::Flag::{
    Admin, Blocking, DenyOom, Fast, Loading, MovableKeys, NoAuth, NoMulti, ReadOnly, Write,
};
use super::Group::{
    Cluster, Connection, Generic, Hash, List, Queue, Server, Set, Stream, String, Topic,
    Transactions,
};
use super::{Command, Flag, Group, Keys, Scope};

const ONE_KEY: Keys = Keys::Range { first: 1, last: 1, step: 1 };
const TWO_KEYS: Keys = Keys::Range { first: 1, last: 2, step: 1 };
const ALL_KEYS: Keys = Keys::Range { first: 1, last: -1, step: 1 };
const KEY_OF_SUBCOMMAND: Keys = Keys::Range { first: 2, last: 2, step: 1 };
const PAIRS: Keys = Keys::Range { first: 1, last: -1, step: 2 };

pub(super) const COMMANDS: &[Command] = &[
    command("append", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Appends to a value, which is created if absent, and returns its new length."),
    command("asking", 1, &[Fast, Loading], Cluster).says("", "Refused: Flin moves partitions without ASK redirections."),
    command("auth", -2, &[Fast, Loading, NoAuth], Connection).says("[username] password", "Authenticates the connection; the only user is `default`."),
    command("blmove", 6, &[Write, DenyOom, Blocking], List).over(TWO_KEYS, Scope::Partition).says("source destination LEFT|RIGHT LEFT|RIGHT timeout", "The same as `LMOVE`, but waits for a value up to this many seconds; 0 waits without limit."),
    command("blpop", -3, &[Write, Blocking], List).over(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key).says("key [key ...] timeout", "Removes and returns the first value of the first list that is not empty, or waits for one up to this many seconds; 0 waits without limit."),
    command("brpop", -3, &[Write, Blocking], List).over(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key).says("key [key ...] timeout", "The same as `BLPOP` for the last value."),
    command("brpoplpush", 4, &[Write, DenyOom, Blocking], List).over(TWO_KEYS, Scope::Partition).says("source destination timeout", "The same as `BLMOVE source destination RIGHT LEFT timeout`."),
    command("client", -2, &[Loading], Connection).says("subcommand", "Describes and closes connections.").with(CLIENT),
    command("cluster", -2, &[Loading], Cluster).says("subcommand", "The topology, as Redis Cluster describes its own.").with(CLUSTER),
    command("command", -1, &[Loading], Server).says("[subcommand]", "Describes the commands of this table.").with(COMMAND),
    command("config", -2, &[Admin, Loading], Server).says("subcommand", "Returns settings. To change them, use flags, environment or file, and restart.").with(CONFIG),
    command("dbsize", 1, &[ReadOnly], Server).over(Keys::None, Scope::Partitions).says("", "Counts the keys, including expired ones that are not removed yet."),
    command("decr", 2, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Subtracts one from a counter; an absent key counts from zero."),
    command("decrby", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key decrement", "Subtracts from a counter."),
    command("del", -2, &[Write], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Removes keys and returns how many there were."),
    command("delifeq", 3, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Removes a key if it has exactly this value; returns 1 or 0 (as in Valkey)."),
    command("discard", 1, &[Fast, Loading, NoMulti], Transactions).says("", "Drops the commands since `MULTI`, and all watches."),
    command("echo", 2, &[Fast, Loading], Connection).says("message", "Returns its argument."),
    command("exec", 1, &[Loading, NoMulti], Transactions).says("", "Executes the commands since `MULTI` atomically and returns their replies; does nothing and returns null if a watched key has changed. All keys must be in one partition: use a `{hash tag}`."),
    command("exists", -2, &[ReadOnly, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Counts the keys that exist; a key that is given twice counts twice."),
    command("expire", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key seconds [NX|XX|GT|LT]", "Sets the time to live; zero or less removes the key."),
    command("expireat", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key unix-seconds [NX|XX|GT|LT]", "Sets the time of expiry."),
    command("expiretime", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the time of expiry in Unix seconds; -1: never, -2: no such key."),
    command("flushall", -1, &[Write], Server).over(Keys::None, Scope::Cluster).says("[ASYNC|SYNC]", "Removes every key of the cluster."),
    command("flushdb", -1, &[Write], Server).over(Keys::None, Scope::Cluster).says("[ASYNC|SYNC]", "The same as `FLUSHALL`: there is one database."),
    command("get", 2, &[ReadOnly, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns a value."),
    command("getdel", 2, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns a value and removes it."),
    command("getex", -2, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST]", "Returns a value and changes its time to live."),
    command("getrange", 4, &[ReadOnly], String).over(ONE_KEY, Scope::Key).says("key start end", "Returns a part of a value; negative positions count from its end."),
    command("getset", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Sets a value and returns the old one; deprecated, use `SET` with `GET`."),
    command("hdel", -3, &[Write, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field [field ...]", "Removes fields and returns how many existed; removes the hash with its last field."),
    command("hello", -1, &[Fast, Loading, NoAuth], Connection).says("[protover [AUTH username password] [SETNAME name]]", "Selects RESP2 or RESP3 and describes the server."),
    command("hexists", 3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field", "Returns 1 if a hash has this field, else 0."),
    command("hget", 3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field", "Returns the value of a field."),
    command("hgetall", 2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key", "Returns every field with its value."),
    command("hincrby", 4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field increment", "Adds to a counter in a hash; an absent field counts from zero."),
    command("hkeys", 2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key", "Returns every field."),
    command("hlen", 2, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key", "Counts the fields."),
    command("hmget", -3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field [field ...]", "Returns the values of several fields."),
    command("hmset", -4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field value [field value ...]", "The same as `HSET`, but returns OK."),
    command("hrandfield", -2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key [count [WITHVALUES]]", "Returns random fields; with a negative count a field may be repeated."),
    command("hscan", -3, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key cursor [MATCH pattern] [COUNT count]", "Iterates over the fields; a field that exists throughout is returned at least once."),
    command("hset", -4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field value [field value ...]", "Sets fields and returns how many are new."),
    command("hsetnx", 4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field value", "Sets a field if it is absent; returns 1 or 0."),
    command("hstrlen", 3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field", "Returns the length of a field's value."),
    command("hvals", 2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key", "Returns every value."),
    command("incr", 2, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Adds one to a counter; an absent key counts from zero."),
    command("incrby", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key increment", "Adds to a counter."),
    command("info", -1, &[Loading], Server).says("[section ...]", "Returns statistics of the node as text."),
    command("lindex", 3, &[ReadOnly], List).over(ONE_KEY, Scope::Key).says("key index", "Returns the value at an index; a negative one counts from the end."),
    command("linsert", 5, &[Write, DenyOom], List).over(ONE_KEY, Scope::Key).says("key BEFORE|AFTER pivot value", "Inserts a value next to another one and returns the length; -1 if the other is absent."),
    command("llen", 2, &[ReadOnly, Fast], List).over(ONE_KEY, Scope::Key).says("key", "Returns the number of values."),
    command("lmove", 5, &[Write, DenyOom], List).over(TWO_KEYS, Scope::Partition).says("source destination LEFT|RIGHT LEFT|RIGHT", "Moves a value from one end of a list to one end of another, atomically."),
    command("lpop", -2, &[Write, Fast], List).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns the first value, or several."),
    command("lpush", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "Adds values at the front and returns the length."),
    command("lpushx", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "The same, but only if the list exists."),
    command("lrange", 4, &[ReadOnly], List).over(ONE_KEY, Scope::Key).says("key start stop", "Returns a part of a list; negative positions count from its end."),
    command("lrem", 4, &[Write], List).over(ONE_KEY, Scope::Key).says("key count value", "Removes this many equal values, from the end if the count is negative; 0 removes all."),
    command("lset", 4, &[Write, DenyOom], List).over(ONE_KEY, Scope::Key).says("key index value", "Replaces the value at an index."),
    command("ltrim", 4, &[Write], List).over(ONE_KEY, Scope::Key).says("key start stop", "Keeps only a part of a list."),
    command("mget", -2, &[ReadOnly, Fast], String).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Returns several values."),
    command("mset", -3, &[Write, DenyOom], String).over(PAIRS, Scope::PartitionEach).says("key value [key value ...]", "Sets several values."),
    command("multi", 1, &[Fast, Loading, NoMulti], Transactions).says("", "Queues the following commands until `EXEC`; reads among them see earlier writes. `SCAN`, `DBSIZE` and `FLUSHALL` are not allowed."),
    command("persist", 2, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Removes the expiry of a key; returns 1 if it had one, else 0."),
    command("pexpire", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key ms [NX|XX|GT|LT]", "Sets the time to live in milliseconds; zero or less removes the key."),
    command("pexpireat", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key unix-ms [NX|XX|GT|LT]", "Sets the time of expiry in Unix milliseconds."),
    command("pexpiretime", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the time of expiry in Unix milliseconds; -1: never, -2: no such key."),
    command("ping", -1, &[Fast, Loading], Connection).says("[message]", "Returns PONG, or its argument."),
    command("psetex", 4, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key ms value", "Sets a value with a time to live in milliseconds."),
    command("pttl", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the remaining time to live in milliseconds; -1: no expiry, -2: no such key."),
    command("q.ack", -3, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key receipt [receipt ...]", "Removes processed messages; returns how many of the receipts were valid."),
    command("q.config", -2, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key [name value ...]", "Returns the settings of a queue, or changes some."),
    command("q.dead", -2, &[ReadOnly], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count]", "Returns dead messages, which were delivered too often, with their reasons."),
    command("q.delete", 2, &[Write], Queue).over(ONE_KEY, Scope::Key).says("key", "Deletes a queue with its messages and settings; returns 1 if it existed, else 0."),
    command("q.extend", -4, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key ms receipt [receipt ...]", "Makes leases end this many milliseconds from now; returns how many of the receipts were valid."),
    command("q.len", 2, &[ReadOnly, Fast], Queue).over(ONE_KEY, Scope::Key).says("key", "Counts the messages that are ready, leased, delayed and dead; all are 0 if the key does not exist."),
    command("q.nack", -3, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key <receipt | [DELAY ms] [REASON words] RECEIPTS receipt [receipt ...]>", "Returns messages to the queue, to be taken again, and returns how many of the receipts were valid."),
    command("q.peek", -2, &[ReadOnly, Fast], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count]", "Returns the messages that would be taken next, without a lease."),
    command("q.pop", -2, &[Write, Fast, Blocking], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count] [WAIT ms]", "Removes messages and returns them; they are lost if the reply is."),
    command("q.purge", 2, &[Write], Queue).over(ONE_KEY, Scope::Key).says("key", "Removes all messages and returns their number; the settings stay."),
    command("q.push", -3, &[Write, DenyOom, Fast], Queue).over(ONE_KEY, Scope::Key).says("key <payload | [DELAY ms] [PRIORITY 0-9] [TTL ms] [ID words] [HEADER name value ...] VALUES payload [payload ...]>", "Adds messages and returns their ids; a message with a known `ID` is not added again. Fails with `QUEUEFULL` if no message fits. If only some fit, the array has that error in place of the id of each of the others: check every element."),
    command("q.redrive", -2, &[Write], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count] [REASON words]", "Makes dead messages ready again and returns how many: at most 1,000 at a time. With `REASON`, only those of the 10,000 oldest whose reason contains this text."),
    command("q.take", -2, &[Write, Fast, Blocking], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count] [VISIBLE ms] [WAIT ms]", "Leases messages; returns id, receipt, payload, number of deliveries and headers of each."),
    command("quit", -1, &[Fast, Loading, NoAuth, NoMulti], Connection).says("", "Closes the connection after its replies are sent."),
    command("readonly", 1, &[Fast, Loading], Cluster).says("", "Allows any replica to serve reads of this connection, at most 3 seconds stale."),
    command("readwrite", 1, &[Fast, Loading], Cluster).says("", "Ends `READONLY`: reads are linearizable again."),
    command("reset", 1, &[Fast, Loading, NoAuth, NoMulti], Connection).says("", "Resets the connection: RESP2, no name, not authenticated."),
    command("rpop", -2, &[Write, Fast], List).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns the last value, or several."),
    command("rpoplpush", 3, &[Write, DenyOom], List).over(TWO_KEYS, Scope::Partition).says("source destination", "The same as `LMOVE source destination RIGHT LEFT`."),
    command("rpush", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "Adds values at the end and returns the length."),
    command("rpushx", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "The same, but only if the list exists."),
    command("sadd", -3, &[Write, DenyOom, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Adds members and returns how many are new."),
    command("scan", -2, &[ReadOnly], Generic).over(Keys::None, Scope::Partitions).says("cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterates over all keys; a key that exists throughout is returned at least once."),
    command("scard", 2, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key", "Counts the members."),
    command("select", 2, &[Fast, Loading], Connection).says("index", "Accepts database 0, the only one."),
    command("set", -3, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key value [NX | XX | IFEQ value] [GET] [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | KEEPTTL]", "Sets a value; `IFEQ` sets it only if it equals the given one (as in Valkey) and allows no other option."),
    command("setex", 4, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key seconds value", "Sets a value with a time to live."),
    command("setnx", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Sets a value if the key is absent; returns 1 or 0."),
    command("setrange", 4, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key offset value", "Overwrites a part of a value, padded with zeros, and returns its length."),
    command("sismember", 3, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key member", "Returns 1 if a set has this member, else 0."),
    command("smembers", 2, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key", "Returns every member."),
    command("smismember", -3, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "The same as `SISMEMBER` for several members."),
    command("spop", -2, &[Write, Fast], Set).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns random members."),
    command("srandmember", -2, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key [count]", "Returns random members; with a negative count a member may be repeated."),
    command("srem", -3, &[Write, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Removes members and returns how many existed; removes the set with its last member."),
    command("sscan", -3, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key cursor [MATCH pattern] [COUNT count]", "Iterates over the members; a member that exists throughout is returned at least once."),
    command("strlen", 2, &[ReadOnly, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns the length of a value."),
    command("t.batch", -3, &[Write, DenyOom], Topic).over(ONE_KEY, Scope::PartitionEach).says("stream batch [ONCE producer sequence]", "Adds the entries of a compressed batch to a stream or shard; returns the first and the last of their consecutive ids."),
    command("t.commit", -6, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group shard generation id [shard generation id ...]", "Stores the positions up to which shards are processed; returns for each 1, or 0 if another member owns it by now."),
    command("t.config", -2, &[Write], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream [MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT 0|1]", "Returns the limits of each shard, or changes them; 0 is no limit."),
    command("t.create", -3, &[Write, DenyOom], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic shards [MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT 0|1]", "Creates a topic; returns 1, or 0 if it exists with this number of shards."),
    command("t.delete", 2, &[Write], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream", "Removes a topic with its groups and shards; returns 1 or 0."),
    command("t.forget", 3, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group", "Removes a group; returns 1 if it existed, else 0."),
    command("t.group", 3, &[ReadOnly], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic group", "Describes a group: its members, and the owner, position and lag of each shard."),
    command("t.groups", 2, &[ReadOnly], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic", "Describes all groups."),
    command("t.info", 2, &[ReadOnly], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream", "Describes the shards."),
    command("t.join", -4, &[Write, Fast], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic group member [SESSION ms] [START id|$]", "Joins a group, or renews the membership; returns the member's shards."),
    command("t.leave", 4, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group member", "Ends a membership; returns 1 if there was one, else 0."),
    command("t.publish", -5, &[Write, DenyOom], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream entry-key [ONCE producer sequence] field value [field value ...]", "Adds an entry to the shard of this key, or to any shard if the key is empty; returns the stream and the id. An unknown name creates a stream, as with `XADD`."),
    command("t.read", -4, &[ReadOnly, Blocking, MovableKeys], Topic).over(Keys::BehindStreams, Scope::Key).says("[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]", "The same as `XREAD`, but batches stay compressed: each is an id, how many of its entries to skip, and the batch; the id is that of the first entry after those. There may be more entries than `COUNT`."),
    command("t.release", -6, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group shard generation id [shard generation id ...]", "The same as `T.COMMIT`, and releases the shards for other members."),
    command("t.seek", 4, &[Write, Fast], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic group id|$", "Sets the position of a group without members to this id."),
    command("t.shards", 2, &[ReadOnly, Fast], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream", "Returns the names of the shards, in order."),
    command("time", 1, &[Fast, Loading], Server).says("", "Returns the node's clock: Unix seconds and microseconds."),
    command("touch", -2, &[ReadOnly, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "The same as `EXISTS`."),
    command("ttl", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the remaining time to live in seconds; -1: no expiry, -2: no such key."),
    command("type", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns what a key holds: string, hash, set, list, queue, stream, topic or none."),
    command("unlink", -2, &[Write, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "The same as `DEL`."),
    command("unwatch", 1, &[Fast, Loading], Transactions).says("", "Removes all watches."),
    command("watch", -2, &[Fast, NoMulti], Transactions).over(ALL_KEYS, Scope::Connection).says("key [key ...]", "Makes the next `EXEC` do nothing if one of these keys changes before it. All must be in one partition."),
    command("xack", -4, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group id [id ...]", "Acknowledges entries; returns how many of them were pending."),
    command("xadd", -5, &[Write, DenyOom, Fast], Stream).over(ONE_KEY, Scope::Key).says("key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [field value ...]", "Adds an entry and returns its id."),
    command("xautoclaim", -6, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group consumer min-idle-ms start [COUNT count] [JUSTID]", "Assigns entries that were pending for at least this time to another consumer."),
    command("xclaim", -6, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group consumer min-idle-ms id [id ...] [IDLE ms] [TIME unix-ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]", "Assigns these entries to another consumer, if they were pending for at least this time."),
    command("xdel", -3, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key id [id ...]", "Removes entries and returns how many existed; an empty stream stays."),
    command("xgroup", -2, &[Write], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says("subcommand", "Manages consumer groups.").with(XGROUP),
    command("xinfo", -2, &[ReadOnly], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says("subcommand", "Describes a stream, its groups and their consumers.").with(XINFO),
    command("xlen", 2, &[ReadOnly, Fast], Stream).over(ONE_KEY, Scope::Key).says("key", "Counts the entries."),
    command("xpending", -3, &[ReadOnly], Stream).over(ONE_KEY, Scope::Key).says("key group [[IDLE min-idle-ms] start end count [consumer]]", "Returns the entries that consumers have not acknowledged."),
    command("xrange", -4, &[ReadOnly], Stream).over(ONE_KEY, Scope::Key).says("key start end [COUNT count]", "Returns the entries between two ids; `-` is the first, `+` the last."),
    command("xread", -4, &[ReadOnly, Blocking, MovableKeys], Stream).over(Keys::BehindStreams, Scope::Key).says("[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]", "Returns the entries after these ids, and waits for some with `BLOCK`; `$` is the last id."),
    command("xreadgroup", -7, &[Write, Blocking, MovableKeys], Stream).over(Keys::BehindStreams, Scope::Key).says("GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key [key ...] id [id ...]", "Returns entries that were not delivered to the group yet (`>`), or the pending entries of this consumer after an id."),
    command("xrevrange", -4, &[ReadOnly], Stream).over(ONE_KEY, Scope::Key).says("key end start [COUNT count]", "The same as `XRANGE` in reverse order."),
    command("xtrim", -4, &[Write], Stream).over(ONE_KEY, Scope::Key).says("key MAXLEN|MINID [=|~] threshold [LIMIT count]", "Removes the oldest entries, at most 100,000 at a time, and returns how many."),
];

const CLIENT: &[Command] = &[
    command("getname", 2, &[Loading], Connection).says("", "Returns the name of this connection."),
    command("help", 2, &[Loading], Connection).says("", "Returns the subcommands."),
    command("id", 2, &[Loading], Connection)
        .says("", "Returns the id of this connection; ids are never reused while the node runs."),
    command("info", 2, &[Loading], Connection).says("", "Describes this connection."),
    command("kill", -3, &[Admin, Loading], Connection).says(
        "ID client-id | ADDR ip:port | LADDR ip:port | SKIPME yes|no ...",
        "Closes connections of this port.",
    ),
    command("list", -2, &[Admin, Loading], Connection).says(
        "[ID client-id [client-id ...]]",
        "Describes the connections of this port, one line each.",
    ),
    command("no-evict", 3, &[Admin, Loading], Connection)
        .says("ON|OFF", "Accepted without effect: connections are never evicted."),
    command("no-touch", 3, &[Loading], Connection)
        .says("ON|OFF", "Accepted without effect: reading a key does not change it."),
    command("setinfo", 4, &[Loading], Connection)
        .says("LIB-NAME name | LIB-VER version", "Names the client library, for `CLIENT LIST`."),
    command("setname", 3, &[Loading], Connection)
        .says("name", "Names this connection, for `CLIENT LIST`."),
];

const CLUSTER: &[Command] = &[
    command("countkeysinslot", 3, &[Loading], Cluster)
        .says("slot", "Refused: keys are not counted by slot; `DBSIZE` counts them all."),
    command("getkeysinslot", 4, &[Loading], Cluster)
        .says("slot count", "Refused: keys are not listed by slot; use `SCAN`."),
    command("help", 2, &[Loading], Cluster).says("", "Returns the subcommands."),
    command("info", 2, &[Loading], Cluster)
        .says("", "Returns the state of the cluster and the number of its nodes and slots."),
    command("keyslot", 3, &[Loading], Cluster).says("key", "Returns the hash slot of a key."),
    command("myid", 2, &[Loading], Cluster)
        .says("", "Returns this node's id as 40 hexadecimal digits."),
    command("nodes", 2, &[Loading], Cluster)
        .says("", "Describes the nodes and the slots they lead, one line each."),
    command("shards", 2, &[Loading], Cluster)
        .says("", "Describes the nodes that lead slots, with their slots."),
    command("slots", 2, &[Loading], Cluster)
        .says("", "Returns ranges of slots and the node that leads each."),
];

const COMMAND: &[Command] = &[
    command("count", 2, &[Loading], Server).says("", "Returns the number of commands."),
    command("docs", -2, &[Loading], Server)
        .says("[name ...]", "Returns the documentation of commands."),
    command("getkeys", -3, &[Loading], Server)
        .says("command [argument ...]", "Returns which arguments of a command are keys."),
    command("help", 2, &[Loading], Server).says("", "Returns the subcommands."),
    command("info", -2, &[Loading], Server)
        .says("[name ...]", "Returns arity, flags and keys of commands."),
    command("list", -2, &[Loading], Server)
        .says("[FILTERBY PATTERN pattern]", "Returns the names of the commands."),
];

const CONFIG: &[Command] = &[
    command("get", -3, &[Admin, Loading], Server)
        .says("pattern [pattern ...]", "Returns the settings whose names match."),
    command("help", 2, &[Admin, Loading], Server).says("", "Returns the subcommands."),
    command("resetstat", 2, &[Admin, Loading], Server)
        .says("", "Refused: counters never go backwards."),
    command("rewrite", 2, &[Admin, Loading], Server)
        .says("", "Refused: nodes do not write their configuration."),
    command("set", -4, &[Admin, Loading], Server).says(
        "name value [name value ...]",
        "Refused: change settings with flags, environment or file, and restart.",
    ),
];

const XGROUP: &[Command] = &[
    command("create", -5, &[Write, DenyOom], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key group id|$ [MKSTREAM]", "Creates a group that reads the entries after this id."),
    command("createconsumer", 5, &[Write, DenyOom], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key group consumer", "Creates a consumer; returns 1, or 0 if it exists."),
    command("delconsumer", 5, &[Write], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says(
        "key group consumer",
        "Removes a consumer and returns the number of its pending entries.",
    ),
    command("destroy", 4, &[Write], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key group", "Removes a group; returns 1 if it existed, else 0."),
    command("help", 2, &[Loading], Stream).says("", "Returns the subcommands."),
    command("setid", -5, &[Write], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key group id|$", "Sets the position of a group to this id."),
];

const XINFO: &[Command] = &[
    command("consumers", 4, &[ReadOnly], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key group", "Describes the consumers of a group."),
    command("groups", 3, &[ReadOnly], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key", "Describes the groups."),
    command("help", 2, &[Loading], Stream).says("", "Returns the subcommands."),
    command("stream", -3, &[ReadOnly], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key", "Describes the stream."),
];

const fn command(name: &'static str, arity: i32, flags: &'static [Flag], group: Group) -> Command {
    Command {
        name,
        arity,
        flags,
        keys: Keys::None,
        scope: Scope::Connection,
        group,
        syntax: "",
        summary: "",
        subcommands: &[],
    }
}

impl Command {
    const fn over(mut self, keys: Keys, scope: Scope) -> Command {
        self.keys = keys;
        self.scope = scope;
        self
    }

    const fn says(mut self, syntax: &'static str, summary: &'static str) -> Command {
        self.syntax = syntax;
        self.summary = summary;
        self
    }

    const fn with(mut self, subcommands: &'static [Command]) -> Command {
        self.subcommands = subcommands;
        self
    }
}
