//! Commands on strings.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("append", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Appends to a value, which is created if absent, and returns its new length."),
    command("decr", 2, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Subtracts one from a counter; an absent key counts from zero."),
    command("decrby", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key decrement", "Subtracts from a counter."),
    command("delex", -2, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]", "Removes a key if its value or `DIGEST` equals the given one, or differs from it; returns 1 or 0."),
    command("delifeq", 3, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Removes a key if it has exactly this value; returns 1 or 0 (as in Valkey)."),
    command("digest", 2, &[ReadOnly, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns the XXH3 hash of a value as 16 hexadecimal digits."),
    command("get", 2, &[ReadOnly, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns a value."),
    command("getdel", 2, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns a value and removes it."),
    command("getex", -2, &[Write, Fast], String).over(ONE_KEY, Scope::Key).says("key [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST]", "Returns a value and changes its time to live."),
    command("getrange", 4, &[ReadOnly], String).over(ONE_KEY, Scope::Key).says("key start end", "Returns a part of a value; negative positions count from its end."),
    command("getset", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Sets a value and returns the old one; deprecated, use `SET` with `GET`."),
    command("incr", 2, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Adds one to a counter; an absent key counts from zero."),
    command("incrby", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key increment", "Adds to a counter."),
    command("incrbyfloat", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key increment", "Adds a decimal number to a counter, and rounds the sum to 17 places."),
    command("increx", -2, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key [BYINT increment | BYFLOAT increment] [LBOUND least] [UBOUND most] [SATURATE] [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST] [ENX]", "Adds to a counter unless it would pass a bound, or up to the bound with `SATURATE`; returns the counter and what was added. `ENX` keeps an existing expiry."),
    command("lcs", -3, &[ReadOnly], String).over(TWO_KEYS, Scope::Partition).says("key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]", "Returns the longest common subsequence of two values, whose lengths multiply to at most 16 million."),
    command("mget", -2, &[ReadOnly, Fast], String).over(ALL_KEYS, Scope::Partition).says("key [key ...]", "Returns several values."),
    command("mset", -3, &[Write, DenyOom], String).over(PAIRS, Scope::Partition).says("key value [key value ...]", "Sets several values."),
    command("msetex", -4, &[Write, DenyOom, MovableKeys], String).over(Keys::CountedPairs, Scope::Partition).says("numkeys key value [key value ...] [NX|XX] [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | KEEPTTL]", "Sets several values with one expiry, all or none; returns 1 or 0."),
    command("msetnx", -3, &[Write, DenyOom], String).over(PAIRS, Scope::Partition).says("key value [key value ...]", "Sets several values if all keys are absent; returns 1 or 0."),
    command("psetex", 4, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key ms value", "Sets a value with a time to live in milliseconds."),
    command("set", -3, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | KEEPTTL]", "Sets a value; the `IF` options compare the old value, as in `DELEX`."),
    command("setex", 4, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key seconds value", "Sets a value with a time to live."),
    command("setnx", 3, &[Write, DenyOom, Fast], String).over(ONE_KEY, Scope::Key).says("key value", "Sets a value if the key is absent; returns 1 or 0."),
    command("setrange", 4, &[Write, DenyOom], String).over(ONE_KEY, Scope::Key).says("key offset value", "Overwrites a part of a value, padded with zeros, and returns its length."),
    command("strlen", 2, &[ReadOnly, Fast], String).over(ONE_KEY, Scope::Key).says("key", "Returns the length of a value."),
    command("substr", 4, &[ReadOnly], String).over(ONE_KEY, Scope::Key).says("key start end", "The same as `GETRANGE`; deprecated."),
];
