//! Commands on keys of any type, and on whole databases.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("dbsize", 1, &[ReadOnly], Server).over(Keys::None, Scope::Partitions).says("", "Counts the keys of the selected database."),
    command("del", -2, &[Write], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Removes keys and returns how many there were."),
    command("exists", -2, &[ReadOnly, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Counts the keys that exist; a key that is given twice counts twice."),
    command("expire", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key seconds [NX|XX|GT|LT]", "Sets the time to live; zero or less removes the key."),
    command("expireat", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key unix-seconds [NX|XX|GT|LT]", "Sets the time of expiry."),
    command("expiretime", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the time of expiry in Unix seconds; -1: never, -2: no such key."),
    command("flushall", -1, &[Write], Server).over(Keys::None, Scope::Cluster).says("[ASYNC|SYNC]", "Removes every key of every database."),
    command("flushdb", -1, &[Write], Server).over(Keys::None, Scope::Cluster).says("[ASYNC|SYNC]", "Removes every key of the selected database."),
    command("persist", 2, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Removes the expiry of a key; returns 1 if it had one, else 0."),
    command("pexpire", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key ms [NX|XX|GT|LT]", "Sets the time to live in milliseconds; zero or less removes the key."),
    command("pexpireat", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key unix-ms [NX|XX|GT|LT]", "Sets the time of expiry in Unix milliseconds."),
    command("pexpiretime", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the time of expiry in Unix milliseconds; -1: never, -2: no such key."),
    command("pttl", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the remaining time to live in milliseconds; -1: no expiry, -2: no such key."),
    command("scan", -2, &[ReadOnly], Generic).over(Keys::None, Scope::Partitions).says("cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterates over all keys; a key that exists throughout is returned at least once."),
    command("touch", -2, &[ReadOnly, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "The same as `EXISTS`."),
    command("ttl", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the remaining time to live in seconds; -1: no expiry, -2: no such key."),
    command("type", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns what a key holds: string, hash, set, zset, list, queue, stream, topic or none."),
    command("unlink", -2, &[Write, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "The same as `DEL`."),
    command("copy", -3, &[Write, DenyOom], Generic).over(TWO_KEYS, Scope::Partition).says("source destination [DB db] [REPLACE]", "Copies a value with its expiry, but no queue or topic; returns 1 or 0."),
    command("export", 2, &[ReadOnly], Generic).over(Keys::None, Scope::Partitions).says("cursor", "Iterates over all keys in the order in which they are stored, for `flin export`. Each comes with its type, its expiry in Unix milliseconds or -1, its bytes, and the value if it is a string. Needs the right to read all keys."),
    command("keys", 2, &[ReadOnly], Generic).over(Keys::None, Scope::Partitions).says("pattern", "Returns all matching keys, at most 64 MiB of them; prefer `SCAN`."),
    command("memory", -2, &[ReadOnly], Server).over(KEY_OF_SUBCOMMAND, Scope::Key).says("subcommand", "Measures keys.").with(MEMORY),
    command("move", 3, &[Write], Generic).over(ONE_KEY, Scope::Partition).says("key db", "Moves a key to another database unless it exists there; returns 1 or 0."),
    command("object", -2, &[ReadOnly], Generic).over(KEY_OF_SUBCOMMAND, Scope::Key).says("subcommand", "Describes keys.").with(OBJECT),
    command("randomkey", 1, &[ReadOnly], Generic).over(Keys::None, Scope::Partitions).says("", "Returns a random key."),
    command("rename", 3, &[Write], Generic).over(TWO_KEYS, Scope::Partition).says("source destination", "Renames a key. Between partitions it copies the value in pages, and writes of the two keys wait meanwhile."),
    command("renamenx", 3, &[Write], Generic).over(TWO_KEYS, Scope::Partition).says("source destination", "The same as `RENAME` unless the destination exists; returns 1 or 0."),
    command("sort", -2, &[Write, DenyOom], Generic).over(ONE_KEY, Scope::Partition).says("key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE destination]", "Sorts the elements of a list, set or sorted set; `ALPHA` compares bytes."),
    command("sort_ro", -2, &[ReadOnly], Generic).over(ONE_KEY, Scope::Partition).says("key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]", "The same as `SORT`, without `STORE`."),
    command("dump", 2, &[ReadOnly], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns any value but a queue or topic in the format of Redis."),
    command("restore", -4, &[Write, DenyOom], Generic).over(ONE_KEY, Scope::Key).says("key ttl-ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]", "Creates a key from a `DUMP` of Flin, Redis up to 8.8 or Valkey up to 9.1, without pending ids of deleted stream entries; `IDLETIME` and `FREQ` have no effect."),
];

#[rustfmt::skip]
const MEMORY: &[Command] = &[
    command("help", 2, &[Loading], Server).says("", "Returns the subcommands."),
    command("usage", -3, &[ReadOnly], Server).over(KEY_OF_SUBCOMMAND, Scope::Key).says("key [SAMPLES count]", "Returns the bytes of a key and its value before compression."),
];

#[rustfmt::skip]
const OBJECT: &[Command] = &[
    command("encoding", 3, &[ReadOnly], Generic).over(KEY_OF_SUBCOMMAND, Scope::Key).says("key", "Returns the encoding that Redis has for large values of this type."),
    command("help", 2, &[Loading], Generic).says("", "Returns the subcommands."),
    command("idletime", 3, &[ReadOnly], Generic).over(KEY_OF_SUBCOMMAND, Scope::Key).says("key", "Returns for at least how many seconds no Redis command has named the key, on any node. Keys share 262,144 clocks, which restart with a node, so it can be much too low. gRPC is not recorded."),
    command("refcount", 3, &[ReadOnly], Generic).over(KEY_OF_SUBCOMMAND, Scope::Key).says("key", "Returns 1: values are never shared."),
];
