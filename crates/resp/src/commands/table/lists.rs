//! Commands on lists.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("blmove", 6, &[Write, DenyOom, Blocking], List).over(TWO_KEYS, Scope::Partition).says("source destination LEFT|RIGHT LEFT|RIGHT timeout", "The same as `LMOVE`, but waits for a value up to this many seconds; 0 waits without limit."),
    command("blmpop", -5, &[Write, Blocking], List).over(Keys::Counted { at: 2, destination: false }, Scope::Key).says("timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]", "The same as `LMPOP`, but waits for a value up to this many seconds; 0 waits without limit."),
    command("blpop", -3, &[Write, Blocking], List).over(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key).says("key [key ...] timeout", "Removes and returns the first value of the first list that is not empty, or waits for one up to this many seconds; 0 waits without limit."),
    command("brpop", -3, &[Write, Blocking], List).over(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key).says("key [key ...] timeout", "The same as `BLPOP` for the last value."),
    command("brpoplpush", 4, &[Write, DenyOom, Blocking], List).over(TWO_KEYS, Scope::Partition).says("source destination timeout", "The same as `BLMOVE source destination RIGHT LEFT timeout`."),
    command("lindex", 3, &[ReadOnly], List).over(ONE_KEY, Scope::Key).says("key index", "Returns the value at an index; a negative one counts from the end."),
    command("linsert", 5, &[Write, DenyOom], List).over(ONE_KEY, Scope::Key).says("key BEFORE|AFTER pivot value", "Inserts a value next to another one and returns the length; -1 if the other is absent."),
    command("llen", 2, &[ReadOnly, Fast], List).over(ONE_KEY, Scope::Key).says("key", "Returns the number of values."),
    command("lmove", 5, &[Write, DenyOom], List).over(TWO_KEYS, Scope::Partition).says("source destination LEFT|RIGHT LEFT|RIGHT", "Moves a value from one end of a list to one end of another, atomically."),
    command("lmpop", -4, &[Write], List).over(Keys::Counted { at: 1, destination: false }, Scope::Partition).says("numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Removes and returns values of the first list that is not empty."),
    command("lpop", -2, &[Write, Fast], List).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns the first value, or several."),
    command("lpos", -3, &[ReadOnly], List).over(ONE_KEY, Scope::Key).says("key value [RANK rank] [COUNT count] [MAXLEN length]", "Returns the index of a value, or several; a negative rank searches from the end."),
    command("lpush", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "Adds values at the front and returns the length."),
    command("lpushx", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "The same, but only if the list exists."),
    command("lrange", 4, &[ReadOnly], List).over(ONE_KEY, Scope::Key).says("key start stop", "Returns a part of a list; negative positions count from its end."),
    command("lrem", 4, &[Write], List).over(ONE_KEY, Scope::Key).says("key count value", "Removes this many equal values, from the end if the count is negative; 0 removes all."),
    command("lset", 4, &[Write, DenyOom], List).over(ONE_KEY, Scope::Key).says("key index value", "Replaces the value at an index."),
    command("ltrim", 4, &[Write], List).over(ONE_KEY, Scope::Key).says("key start stop", "Keeps only a part of a list."),
    command("rpop", -2, &[Write, Fast], List).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns the last value, or several."),
    command("rpoplpush", 3, &[Write, DenyOom], List).over(TWO_KEYS, Scope::Partition).says("source destination", "The same as `LMOVE source destination RIGHT LEFT`."),
    command("rpush", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "Adds values at the end and returns the length."),
    command("rpushx", -3, &[Write, DenyOom, Fast], List).over(ONE_KEY, Scope::Key).says("key value [value ...]", "The same, but only if the list exists."),
];
