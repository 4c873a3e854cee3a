//! Commands about the node.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[
    command("command", -1, &[Loading], Server)
        .docs("[subcommand]", "Describes the commands of this table.")
        .subcommands(COMMAND),
    command("config", -2, &[Admin, Loading], Server)
        .docs(
            "subcommand",
            "Returns settings. To change them, use flags, environment or file, and restart.",
        )
        .subcommands(CONFIG),
    command("info", -1, &[Loading], Server).docs(
        "[section ...]",
        "Returns [statistics](metrics.md#info) as text. `Keyspace` estimates `expires`, leaves \
             out partitions that do not reply, and is missing inside `MULTI` and scripts.",
    ),
    command("latency", -2, &[Admin, Loading], Server)
        .docs("subcommand", "How long the commands to this node took.")
        .subcommands(LATENCY),
    command("monitor", 1, &[Admin, Loading], Server).docs(
        "",
        "Streams the requests that all nodes receive on their RESP ports, without \
             administrative ones and passwords. Needs the right to read all keys.",
    ),
    command("slowlog", -2, &[Admin, Loading], Server)
        .docs(
            "subcommand",
            "The last 128 requests to this node that took `slowlog_threshold_ms` or longer.",
        )
        .subcommands(SLOWLOG),
    command("flin.hotkeys", -1, &[Admin, Loading], Server).docs(
        "[count]",
        "Returns the keys with the most requests to this node in the last minute, estimated \
             from a sample.",
    ),
    command("time", 1, &[Fast, Loading], Server)
        .docs("", "Returns the node's clock: Unix seconds and microseconds."),
    command("lastsave", 1, &[Fast, Loading], Server)
        .docs("", "Returns the current time: every acknowledged write is on disk."),
    command("role", 1, &[Fast, Loading], Server)
        .docs("", "Returns `master`: every node accepts writes."),
    command("save", 1, &[Admin], Server)
        .docs("", "Returns OK and writes no file: every acknowledged write is on disk."),
    command("bgsave", -1, &[Admin], Server).docs(
        "[SCHEDULE]",
        "The same as `SAVE`. For a copy of the data, make a [backup](../operate/backups.md).",
    ),
    command("module", -2, &[Loading], Server)
        .docs("subcommand", "Describes modules.")
        .subcommands(MODULE),
    command("wait", 3, &[], Server).docs(
        "replicas timeout",
        "Returns at once how many followers surely have every acknowledged write: 1 with three \
             replicas.",
    ),
    command("waitaof", 4, &[], Server).docs(
        "local replicas timeout",
        "Returns 1 and the reply of `WAIT`: writes are synced before they are acknowledged.",
    ),
];

const COMMAND: &[Command] = &[
    command("count", 2, &[Loading], Server).docs("", "Returns the number of commands."),
    command("docs", -2, &[Loading], Server)
        .docs("[name ...]", "Returns the documentation of commands."),
    command("getkeys", -3, &[Loading], Server)
        .docs("command [argument ...]", "Returns which arguments of a command are keys."),
    command("getkeysandflags", -3, &[Loading], Server)
        .docs("command [argument ...]", "Returns the keys of a command, and how it uses each."),
    command("help", 2, &[Loading], Server).docs("", "Returns the subcommands."),
    command("info", -2, &[Loading], Server)
        .docs("[name ...]", "Returns arity, flags and keys of commands."),
    command("list", -2, &[Loading], Server)
        .docs("[FILTERBY PATTERN|ACLCAT|MODULE value]", "Returns the names of the commands."),
];

const CONFIG: &[Command] = &[
    command("get", -3, &[Admin, Loading], Server)
        .docs("pattern [pattern ...]", "Returns the settings whose names match."),
    command("help", 2, &[Admin, Loading], Server).docs("", "Returns the subcommands."),
    command("resetstat", 2, &[Admin, Loading], Server)
        .docs("", "Refused: counters never go backwards."),
    command("rewrite", 2, &[Admin, Loading], Server)
        .docs("", "Refused: nodes do not write their configuration."),
    command("set", -4, &[Admin, Loading], Server).docs(
        "name value [name value ...]",
        "Sets `notify-keyspace-events` for the whole cluster. Other settings are accepted with the \
         value that they have; the error for another value says what to change instead.",
    ),
];

const MODULE: &[Command] = &[
    command("help", 2, &[Loading], Server).docs("", "Returns the subcommands."),
    command("list", 2, &[Admin, Loading], Server)
        .docs("", "Returns an empty list: Flin has no modules."),
];

const LATENCY: &[Command] = &[
    command("doctor", 2, &[Admin, Loading], Server)
        .docs("", "Describes the slow requests in a sentence."),
    command("help", 2, &[Admin, Loading], Server).docs("", "Returns the subcommands."),
    command("histogram", -2, &[Admin, Loading], Server)
        .docs("[command ...]", "Returns how many calls took at most so many microseconds."),
    command("history", 3, &[Admin, Loading], Server).docs(
        "event",
        "Returns the last 160 seconds with slow requests, each with the longest time.",
    ),
    command("latest", 2, &[Admin, Loading], Server).docs(
        "",
        "Returns the last and the longest time of the only event, `command`: an entry of \
             `SLOWLOG`.",
    ),
    command("reset", -2, &[Admin, Loading], Server)
        .docs("[event ...]", "Forgets the history of events."),
];

const SLOWLOG: &[Command] = &[
    command("get", -2, &[Admin, Loading], Server)
        .docs("[count]", "Returns the newest entries, with no arguments except the first key."),
    command("help", 2, &[Admin, Loading], Server).docs("", "Returns the subcommands."),
    command("len", 2, &[Admin, Loading], Server).docs("", "Returns the number of entries."),
    command("reset", 2, &[Admin, Loading], Server).docs("", "Removes all entries."),
];
