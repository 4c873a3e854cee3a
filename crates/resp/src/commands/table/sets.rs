//! Commands on sets.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("sadd", -3, &[Write, DenyOom, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Adds members and returns how many are new."),
    command("scard", 2, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key", "Counts the members."),
    command("sdiff", -2, &[ReadOnly], Set).over(ALL_KEYS, Scope::Partition).says("key [key ...]", "Returns the members of the first set that no other has."),
    command("sdiffstore", -3, &[Write, DenyOom], Set).over(ALL_KEYS, Scope::Partition).says("destination key [key ...]", "Stores the result of `SDIFF` and returns its size."),
    command("sinter", -2, &[ReadOnly], Set).over(ALL_KEYS, Scope::Partition).says("key [key ...]", "Returns the members that all sets have."),
    command("sintercard", -3, &[ReadOnly, MovableKeys], Set).over(Keys::Counted { at: 1, destination: false }, Scope::Partition).says("numkeys key [key ...] [LIMIT limit]", "Counts the members that all sets have."),
    command("sinterstore", -3, &[Write, DenyOom], Set).over(ALL_KEYS, Scope::Partition).says("destination key [key ...]", "Stores the result of `SINTER` and returns its size."),
    command("sismember", 3, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key member", "Returns 1 if a set has this member, else 0."),
    command("smembers", 2, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key", "Returns every member."),
    command("smismember", -3, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "The same as `SISMEMBER` for several members."),
    command("smove", 4, &[Write, Fast], Set).over(TWO_KEYS, Scope::Partition).says("source destination member", "Moves a member to another set; returns 1 or 0."),
    command("spop", -2, &[Write, Fast], Set).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns random members."),
    command("srandmember", -2, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key [count]", "Returns random members; with a negative count a member may be repeated."),
    command("srem", -3, &[Write, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Removes members and returns how many existed; removes the set with its last member."),
    command("sscan", -3, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key cursor [MATCH pattern] [COUNT count]", "Iterates over the members; a member that exists throughout is returned at least once."),
    command("sunion", -2, &[ReadOnly], Set).over(ALL_KEYS, Scope::Partition).says("key [key ...]", "Returns the members that any of the sets has."),
    command("sunionstore", -3, &[Write, DenyOom], Set).over(ALL_KEYS, Scope::Partition).says("destination key [key ...]", "Stores the result of `SUNION` and returns its size."),
];
