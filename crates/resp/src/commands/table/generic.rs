//! Commands on keys of any type, and on whole databases.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("dbsize", 1, &[ReadOnly], Server).over(Keys::None, Scope::Partitions).says("", "Counts the keys, including expired ones that are not removed yet."),
    command("del", -2, &[Write], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Removes keys and returns how many there were."),
    command("exists", -2, &[ReadOnly, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "Counts the keys that exist; a key that is given twice counts twice."),
    command("expire", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key seconds [NX|XX|GT|LT]", "Sets the time to live; zero or less removes the key."),
    command("expireat", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key unix-seconds [NX|XX|GT|LT]", "Sets the time of expiry."),
    command("expiretime", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the time of expiry in Unix seconds; -1: never, -2: no such key."),
    command("flushall", -1, &[Write], Server).over(Keys::None, Scope::Cluster).says("[ASYNC|SYNC]", "Removes every key of the cluster."),
    command("flushdb", -1, &[Write], Server).over(Keys::None, Scope::Cluster).says("[ASYNC|SYNC]", "The same as `FLUSHALL`: there is one database."),
    command("persist", 2, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Removes the expiry of a key; returns 1 if it had one, else 0."),
    command("pexpire", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key ms [NX|XX|GT|LT]", "Sets the time to live in milliseconds; zero or less removes the key."),
    command("pexpireat", -3, &[Write, Fast], Generic).over(ONE_KEY, Scope::Key).says("key unix-ms [NX|XX|GT|LT]", "Sets the time of expiry in Unix milliseconds."),
    command("pexpiretime", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the time of expiry in Unix milliseconds; -1: never, -2: no such key."),
    command("pttl", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the remaining time to live in milliseconds; -1: no expiry, -2: no such key."),
    command("scan", -2, &[ReadOnly], Generic).over(Keys::None, Scope::Partitions).says("cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterates over all keys; a key that exists throughout is returned at least once."),
    command("touch", -2, &[ReadOnly, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "The same as `EXISTS`."),
    command("ttl", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns the remaining time to live in seconds; -1: no expiry, -2: no such key."),
    command("type", 2, &[ReadOnly, Fast], Generic).over(ONE_KEY, Scope::Key).says("key", "Returns what a key holds: string, hash, set, list, queue, stream, topic or none."),
    command("unlink", -2, &[Write, Fast], Generic).over(ALL_KEYS, Scope::PartitionEach).says("key [key ...]", "The same as `DEL`."),
];
