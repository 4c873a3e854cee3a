//! Commands on streams.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("xack", -4, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group id [id ...]", "Acknowledges entries; returns how many of them were pending."),
    command("xackdel", -6, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group [KEEPREF|DELREF|ACKED] IDS numids id [id ...]", "Acknowledges entries and removes them as `XDELEX` does; returns -1 for one that was not pending."),
    command("xadd", -5, &[Write, DenyOom, Fast], Stream).over(ONE_KEY, Scope::Key).says("key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [field value ...]", "Adds an entry and returns its id."),
    command("xautoclaim", -6, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group consumer min-idle-ms start [COUNT count] [JUSTID]", "Assigns entries that were pending for at least this time to another consumer."),
    command("xclaim", -6, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key group consumer min-idle-ms id [id ...] [IDLE ms] [TIME unix-ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]", "Assigns these entries to another consumer, if they were pending for at least this time."),
    command("xdel", -3, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key id [id ...]", "Removes entries and returns how many existed; an empty stream stays."),
    command("xdelex", -5, &[Write, Fast], Stream).over(ONE_KEY, Scope::Key).says("key [KEEPREF|DELREF|ACKED] IDS numids id [id ...]", "Removes entries: with `DELREF` also from the pending entries, with `ACKED` only if all groups have acknowledged them. Returns for each 1, 2 if it stays, -1 if it is absent."),
    command("xgroup", -2, &[Write], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says("subcommand", "Manages consumer groups.").with(XGROUP),
    command("xinfo", -2, &[ReadOnly], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says("subcommand", "Describes a stream, its groups and their consumers.").with(XINFO),
    command("xlen", 2, &[ReadOnly, Fast], Stream).over(ONE_KEY, Scope::Key).says("key", "Counts the entries."),
    command("xpending", -3, &[ReadOnly], Stream).over(ONE_KEY, Scope::Key).says("key group [[IDLE min-idle-ms] start end count [consumer]]", "Returns the entries that consumers have not acknowledged."),
    command("xrange", -4, &[ReadOnly], Stream).over(ONE_KEY, Scope::Key).says("key start end [COUNT count]", "Returns the entries between two ids; `-` is the first, `+` the last."),
    command("xread", -4, &[ReadOnly, Blocking, MovableKeys], Stream).over(Keys::BehindStreams, Scope::Key).says("[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]", "Returns the entries after these ids, and waits for some with `BLOCK`; `$` is the last id."),
    command("xreadgroup", -7, &[Write, Blocking, MovableKeys], Stream).over(Keys::BehindStreams, Scope::Key).says("GROUP group consumer [COUNT count] [BLOCK ms] [CLAIM min-idle-ms] [NOACK] STREAMS key [key ...] id [id ...]", "Returns entries that were not delivered to the group yet (`>`), or the pending entries of this consumer after an id. With `CLAIM` it first takes over entries that were pending for so long."),
    command("xrevrange", -4, &[ReadOnly], Stream).over(ONE_KEY, Scope::Key).says("key end start [COUNT count]", "The same as `XRANGE` in reverse order."),
    command("xsetid", -3, &[Write, DenyOom, Fast], Stream).over(ONE_KEY, Scope::Key).says("key id [ENTRIESADDED count] [MAXDELETEDID id]", "Sets the id after which new entries follow."),
    command("xtrim", -4, &[Write], Stream).over(ONE_KEY, Scope::Key).says("key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]", "Removes the oldest entries, at most 100,000 at a time, and returns how many."),
];

const XGROUP: &[Command] = &[
    command("create", -5, &[Write, DenyOom], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says(
        "key group id|$ [MKSTREAM] [ENTRIESREAD count]",
        "Creates a group that reads the entries after this id.",
    ),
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
    command("setid", -5, &[Write], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says(
        "key group id|$ [ENTRIESREAD count]",
        "Sets the position of a group to this id; `-` is the beginning.",
    ),
];

const XINFO: &[Command] = &[
    command("consumers", 4, &[ReadOnly], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key group", "Describes the consumers of a group."),
    command("groups", 3, &[ReadOnly], Stream)
        .over(KEY_OF_SUBCOMMAND, Scope::Key)
        .says("key", "Describes the groups."),
    command("help", 2, &[Loading], Stream).says("", "Returns the subcommands."),
    command("stream", -3, &[ReadOnly], Stream).over(KEY_OF_SUBCOMMAND, Scope::Key).says(
        "key [FULL [COUNT count]]",
        "Describes the stream; `FULL` adds its entries, groups and consumers.",
    ),
];
