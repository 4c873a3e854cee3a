//! Commands that inspect and administer the node.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[
    command("command", -1, &[Loading], Server)
        .docs("[subcommand]", "Describes the supported commands.")
        .subcommands(COMMAND),
    command("config", -2, &[Admin, Loading], Server)
        .docs(
            "subcommand",
            "Reads settings. To change one, use a flag, variable or file, and restart.",
        )
        .subcommands(CONFIG),
    command("info", -1, &[Loading], Server).docs(
        "[section ...]",
        "Returns [statistics](metrics.md#info) as text. The `Keyspace` section estimates \
             `expires`, and has no counts inside `MULTI` and scripts.",
    ),
    command("latency", -2, &[Admin, Loading], Server)
        .docs("subcommand", "Reports the latency of commands sent to this node.")
        .subcommands(LATENCY),
    command("monitor", 1, &[Admin, Loading], Server).docs(
        "",
        "Streams the requests that all nodes receive on their RESP ports, excluding administrative \
             commands and passwords. Requires permission to read all keys.",
    ),
    command("slowlog", -2, &[Admin, Loading], Server)
        .docs(
            "subcommand",
            "Logs the last 128 requests to this node that ran for at least `slowlog_threshold_ms`.",
        )
        .subcommands(SLOWLOG),
    command("flin.hotkeys", -1, &[Admin, Loading], Server).docs(
        "[count]",
        "Returns the keys that received the most requests on this node in the last minute. The \
             counts are estimated from a sample.",
    ),
    command("time", 1, &[Fast, Loading], Server)
        .docs("", "Returns the node's current Unix time in seconds and microseconds."),
    command("lastsave", 1, &[Fast, Loading], Server)
        .docs("", "Returns the current time, because every acknowledged write is already on disk."),
    command("role", 1, &[Fast, Loading], Server)
        .docs("", "Returns `master` on every node, or `slave` in a standby or demoted cluster."),
    command("save", 1, &[Admin], Server).docs(
        "",
        "Returns OK without writing a file. Every acknowledged write is already on disk.",
    ),
    command("bgsave", -1, &[Admin], Server).docs(
        "[SCHEDULE]",
        "Equivalent to `SAVE`. To copy the data, take a [backup](../operate/backups.md).",
    ),
    command("module", -2, &[Loading], Server)
        .docs("subcommand", "Describes modules.")
        .subcommands(MODULE),
    command("wait", 3, &[], Server).docs(
        "replicas timeout",
        "Immediately returns the number of followers that are guaranteed to have every \
             acknowledged write. With three replicas, this is 1.",
    ),
    command("waitaof", 4, &[], Server).docs(
        "local replicas timeout",
        "Returns 1 and the reply to `WAIT`, because writes are synced before being acknowledged.",
    ),
];

const COMMAND: &[Command] = &[
    command("count", 2, &[Loading], Server).docs("", "Returns the number of commands."),
    command("docs", -2, &[Loading], Server)
        .docs("[name ...]", "Returns the documentation for commands."),
    command("getkeys", -3, &[Loading], Server)
        .docs("command [argument ...]", "Returns the keys among a command's arguments."),
    command("getkeysandflags", -3, &[Loading], Server).docs(
        "command [argument ...]",
        "Returns a command's keys and how the command accesses each key.",
    ),
    command("help", 2, &[Loading], Server).docs("", "Lists the subcommands."),
    command("info", -2, &[Loading], Server)
        .docs("[name ...]", "Returns the arity, flags and key positions of commands."),
    command("list", -2, &[Loading], Server)
        .docs("[FILTERBY PATTERN|ACLCAT|MODULE value]", "Returns the names of the commands."),
];

const CONFIG: &[Command] = &[
    command("get", -3, &[Admin, Loading], Server)
        .docs("pattern [pattern ...]", "Returns the settings whose names match the patterns."),
    command("help", 2, &[Admin, Loading], Server).docs("", "Lists the subcommands."),
    command("resetstat", 2, &[Admin, Loading], Server)
        .docs("", "Always fails, because counters never decrease."),
    command("rewrite", 2, &[Admin, Loading], Server)
        .docs("", "Always fails, because nodes do not write their configuration."),
    command("set", -4, &[Admin, Loading], Server).docs(
        "name value [name value ...]",
        "Sets `notify-keyspace-events` for the whole cluster, and `slowlog-log-slower-than` for \
         all running nodes. Other settings only accept their current value. For any other value, \
         the error explains what to change instead.",
    ),
];

const MODULE: &[Command] = &[
    command("help", 2, &[Loading], Server).docs("", "Lists the subcommands."),
    command("list", 2, &[Admin, Loading], Server)
        .docs("", "Lists the JSON module, whose commands are built into Flin."),
];

const LATENCY: &[Command] = &[
    command("doctor", 2, &[Admin, Loading], Server)
        .docs("", "Summarizes the slow requests in one sentence."),
    command("help", 2, &[Admin, Loading], Server).docs("", "Lists the subcommands."),
    command("histogram", -2, &[Admin, Loading], Server).docs(
        "[command ...]",
        "Returns a cumulative histogram of each command's latency in microseconds.",
    ),
    command("history", 3, &[Admin, Loading], Server).docs(
        "event",
        "Returns the highest latency in each of the last 160 seconds that had slow requests.",
    ),
    command("latest", 2, &[Admin, Loading], Server).docs(
        "",
        "Returns the latest and the highest latency of the only event, `command`, which occurs for \
             each `SLOWLOG` entry.",
    ),
    command("reset", -2, &[Admin, Loading], Server)
        .docs("[event ...]", "Clears the event history."),
];

const SLOWLOG: &[Command] = &[
    command("get", -2, &[Admin, Loading], Server).docs(
        "[count]",
        "Returns the most recent entries. They show a script's name and the first key.",
    ),
    command("help", 2, &[Admin, Loading], Server).docs("", "Lists the subcommands."),
    command("len", 2, &[Admin, Loading], Server).docs("", "Returns the number of entries."),
    command("reset", 2, &[Admin, Loading], Server).docs("", "Removes all entries."),
];
