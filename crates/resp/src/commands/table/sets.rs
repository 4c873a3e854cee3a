//! Commands on sets.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("sadd", -3, &[Write, DenyOom, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Adds members and returns how many are new."),
    command("scard", 2, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key", "Counts the members."),
    command("sismember", 3, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key member", "Returns 1 if a set has this member, else 0."),
    command("smembers", 2, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key", "Returns every member."),
    command("smismember", -3, &[ReadOnly, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "The same as `SISMEMBER` for several members."),
    command("spop", -2, &[Write, Fast], Set).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns random members."),
    command("srandmember", -2, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key [count]", "Returns random members; with a negative count a member may be repeated."),
    command("srem", -3, &[Write, Fast], Set).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Removes members and returns how many existed; removes the set with its last member."),
    command("sscan", -3, &[ReadOnly], Set).over(ONE_KEY, Scope::Key).says("key cursor [MATCH pattern] [COUNT count]", "Iterates over the members; a member that exists throughout is returned at least once."),
];
