//! Commands on sorted sets.

use super::*;

const INPUTS: Keys = Keys::Counted { at: 1, destination: false };
const DESTINATION_AND_INPUTS: Keys = Keys::Counted { at: 2, destination: true };

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("bzmpop", -5, &[Write, Blocking, MovableKeys], SortedSet).over(Keys::Counted { at: 2, destination: false }, Scope::Key).says("timeout numkeys key [key ...] MIN|MAX [COUNT count]", "The same as `ZMPOP`, but waits for a member up to this many seconds; 0 waits without limit."),
    command("bzpopmax", -3, &[Write, Blocking, Fast], SortedSet).over(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key).says("key [key ...] timeout", "The same as `BZPOPMIN` for the highest score."),
    command("bzpopmin", -3, &[Write, Blocking, Fast], SortedSet).over(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key).says("key [key ...] timeout", "Pops the member with the lowest score from the first sorted set that is not empty, or waits for one up to this many seconds; 0 waits without limit."),
    command("zadd", -4, &[Write, DenyOom, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]", "Sets the scores of members and returns how many are new."),
    command("zcard", 2, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key", "Returns the number of members."),
    command("zcount", 4, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key min max", "Counts the members in a range of scores."),
    command("zdiff", -3, &[ReadOnly, MovableKeys], SortedSet).over(INPUTS, Scope::Partition).says("numkeys key [key ...] [WITHSCORES]", "Returns the members of the first key that no other has."),
    command("zdiffstore", -4, &[Write, DenyOom, MovableKeys], SortedSet).over(DESTINATION_AND_INPUTS, Scope::Partition).says("destination numkeys key [key ...]", "Stores the result of `ZDIFF`."),
    command("zincrby", 4, &[Write, DenyOom, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key increment member", "Adds to a score and returns the sum."),
    command("zinter", -3, &[ReadOnly, MovableKeys], SortedSet).over(INPUTS, Scope::Partition).says("numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]", "Returns the intersection of sorted sets and sets."),
    command("zintercard", -3, &[ReadOnly, MovableKeys], SortedSet).over(INPUTS, Scope::Partition).says("numkeys key [key ...] [LIMIT limit]", "Returns the size of an intersection."),
    command("zinterstore", -4, &[Write, DenyOom, MovableKeys], SortedSet).over(DESTINATION_AND_INPUTS, Scope::Partition).says("destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]", "Stores the result of `ZINTER`."),
    command("zlexcount", 4, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key min max", "Counts the members in a lexicographic range; all scores must be equal."),
    command("zmpop", -4, &[Write, MovableKeys], SortedSet).over(INPUTS, Scope::Partition).says("numkeys key [key ...] MIN|MAX [COUNT count]", "Pops members from the first sorted set that is not empty."),
    command("zmscore", -3, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Returns the scores of members."),
    command("zpopmax", -2, &[Write, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns the member with the highest score, or several."),
    command("zpopmin", -2, &[Write, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key [count]", "Removes and returns the member with the lowest score, or several."),
    command("zrandmember", -2, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key [count [WITHSCORES]]", "Returns random members; a negative count, down to -10000, allows repetitions."),
    command("zrange", -4, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "Returns a range by rank, by score or in lexicographic order."),
    command("zrangebylex", -4, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key min max [LIMIT offset count]", "The same as `ZRANGE` with `BYLEX`."),
    command("zrangebyscore", -4, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key min max [WITHSCORES] [LIMIT offset count]", "The same as `ZRANGE` with `BYSCORE`."),
    command("zrangestore", -5, &[Write, DenyOom], SortedSet).over(TWO_KEYS, Scope::Partition).says("destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]", "Stores the result of `ZRANGE`."),
    command("zrank", -3, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key member [WITHSCORE]", "Returns the rank of a member, 0 for the lowest score."),
    command("zrem", -3, &[Write, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key member [member ...]", "Removes members and returns how many existed."),
    command("zremrangebylex", 4, &[Write], SortedSet).over(ONE_KEY, Scope::Key).says("key min max", "Removes a lexicographic range; all scores must be equal."),
    command("zremrangebyrank", 4, &[Write], SortedSet).over(ONE_KEY, Scope::Key).says("key start stop", "Removes a range of ranks."),
    command("zremrangebyscore", 4, &[Write], SortedSet).over(ONE_KEY, Scope::Key).says("key min max", "Removes a range of scores."),
    command("zrevrange", -4, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key start stop [WITHSCORES]", "The same as `ZRANGE` with `REV`."),
    command("zrevrangebylex", -4, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key max min [LIMIT offset count]", "The same as `ZRANGE` with `BYLEX REV`."),
    command("zrevrangebyscore", -4, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key max min [WITHSCORES] [LIMIT offset count]", "The same as `ZRANGE` with `BYSCORE REV`."),
    command("zrevrank", -3, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key member [WITHSCORE]", "Returns the rank of a member, 0 for the highest score."),
    command("zscan", -3, &[ReadOnly], SortedSet).over(ONE_KEY, Scope::Key).says("key cursor [MATCH pattern] [COUNT count] [NOSCORES]", "Iterates over members and their scores."),
    command("zscore", 3, &[ReadOnly, Fast], SortedSet).over(ONE_KEY, Scope::Key).says("key member", "Returns the score of a member."),
    command("zunion", -3, &[ReadOnly, MovableKeys], SortedSet).over(INPUTS, Scope::Partition).says("numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]", "Returns the union of sorted sets and sets."),
    command("zunionstore", -4, &[Write, DenyOom, MovableKeys], SortedSet).over(DESTINATION_AND_INPUTS, Scope::Partition).says("destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]", "Stores the result of `ZUNION`."),
];
