//! Commands on hashes.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("hdel", -3, &[Write, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field [field ...]", "Removes fields and returns how many existed; removes the hash with its last field."),
    command("hexists", 3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field", "Returns 1 if a hash has this field, else 0."),
    command("hexpire", -6, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]", "Gives fields a time to live. Returns for each 1, 2 if it was removed at once, 0 if the condition does not hold, -2 if it is absent."),
    command("hexpireat", -6, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key unix-time-seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]", "As `HEXPIRE`, with a point in time."),
    command("hexpiretime", -5, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key FIELDS numfields field [field ...]", "As `HTTL`, as Unix time."),
    command("hget", 3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field", "Returns the value of a field."),
    command("hgetall", 2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key", "Returns every field with its value."),
    command("hgetdel", -5, &[Write, Fast], Hash).over(ONE_KEY, Scope::Key).says("key FIELDS numfields field [field ...]", "Returns the values of fields and removes them."),
    command("hgetex", -5, &[Write, Fast], Hash).over(ONE_KEY, Scope::Key).says("key [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | PERSIST] FIELDS numfields field [field ...]", "Returns the values of fields and changes their time to live."),
    command("hincrby", 4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field increment", "Adds to a counter in a hash; an absent field counts from zero."),
    command("hincrbyfloat", 4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field increment", "Adds a decimal number to a counter in a hash."),
    command("hkeys", 2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key", "Returns every field."),
    command("hlen", 2, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key", "Counts the fields."),
    command("hmget", -3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field [field ...]", "Returns the values of several fields."),
    command("hmset", -4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field value [field value ...]", "The same as `HSET`, but returns OK."),
    command("hpersist", -5, &[Write, Fast], Hash).over(ONE_KEY, Scope::Key).says("key FIELDS numfields field [field ...]", "Removes the expiries of fields."),
    command("hpexpire", -6, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]", "As `HEXPIRE`, in milliseconds."),
    command("hpexpireat", -6, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key unix-time-milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]", "As `HEXPIREAT`, in milliseconds."),
    command("hpexpiretime", -5, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key FIELDS numfields field [field ...]", "As `HEXPIRETIME`, in milliseconds."),
    command("hpttl", -5, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key FIELDS numfields field [field ...]", "As `HTTL`, in milliseconds."),
    command("hrandfield", -2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key [count [WITHVALUES]]", "Returns random fields; with a negative count a field may be repeated."),
    command("hscan", -3, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Iterates over the fields; a field that exists throughout is returned at least once."),
    command("hset", -4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field value [field value ...]", "Sets fields and returns how many are new."),
    command("hsetex", -6, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key [NX|XX] [FNX|FXX] [EX seconds | PX ms | EXAT unix-seconds | PXAT unix-ms | KEEPTTL] FIELDS numfields field value [field value ...]", "Sets fields with one expiry, all or none; returns 1 or 0. `NX` and `XX` concern the key, `FNX` and `FXX` every field."),
    command("hsetnx", 4, &[Write, DenyOom, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field value", "Sets a field if it is absent; returns 1 or 0."),
    command("hstrlen", 3, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key field", "Returns the length of a field's value."),
    command("httl", -5, &[ReadOnly, Fast], Hash).over(ONE_KEY, Scope::Key).says("key FIELDS numfields field [field ...]", "Returns the seconds until each field expires, -1 if it does not, -2 if it is absent."),
    command("hvals", 2, &[ReadOnly], Hash).over(ONE_KEY, Scope::Key).says("key", "Returns every value."),
];
