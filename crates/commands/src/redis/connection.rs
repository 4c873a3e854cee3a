//! Connection management commands.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[
    command("auth", -2, &[Fast, Loading, NoAuth], Connection).docs(
        "[username] password",
        "Authenticates the connection. The username defaults to `default`.",
    ),
    command("client", -2, &[Loading], Connection)
        .docs("subcommand", "Inspects, configures and closes connections.")
        .subcommands(CLIENT),
    command("echo", 2, &[Fast, Loading], Connection).docs("message", "Returns its argument."),
    command("hello", -1, &[Fast, Loading, NoAuth], Connection).docs(
        "[protover [AUTH username password] [SETNAME name]]",
        "Selects RESP2 or RESP3 and describes the server.",
    ),
    command("ping", -1, &[Fast, Loading], Connection)
        .docs("[message]", "Returns PONG, or the message if one is given."),
    command("quit", -1, &[Fast, Loading, NoAuth, NoMulti], Connection)
        .docs("", "Closes the connection after all pending replies have been sent."),
    command("reset", 1, &[Fast, Loading, NoAuth, NoMulti], Connection)
        .docs("", "Resets the connection to RESP2, and clears its name and authentication."),
    command("select", 2, &[Fast, Loading], Connection)
        .docs("index", "Selects a database from 0 to 15. Port 6384 only supports database 0."),
];

const CLIENT: &[Command] = &[
    command("caching", 3, &[Loading], Connection)
        .docs("YES|NO", "Controls whether the keys of the next command are tracked."),
    command("getname", 2, &[Loading], Connection).docs("", "Returns the name of this connection."),
    command("getredir", 2, &[Loading], Connection).docs(
        "",
        "Returns the id of the connection that receives this connection's invalidation messages, \
    if they are redirected.",
    ),
    command("help", 2, &[Loading], Connection).docs("", "Lists the subcommands."),
    command("id", 2, &[Loading], Connection).docs(
        "",
        "Returns the id of this connection. A node never reuses an id while it is running.",
    ),
    command("info", 2, &[Loading], Connection).docs("", "Describes this connection."),
    command("kill", -3, &[Admin, Loading], Connection).docs(
        "ID client-id | ADDR ip:port | LADDR ip:port | TYPE NORMAL|PUBSUB|MASTER|REPLICA|SLAVE | \
         USER username | MAXAGE seconds | SKIPME YES|NO ...",
        "Closes the matching connections [on all nodes](#commands-on-all-nodes). Also accepts an \
         address as the only argument.",
    ),
    command("list", -2, &[Admin, Loading], Connection).docs(
        "[TYPE NORMAL|PUBSUB|MASTER|REPLICA] [ID client-id [client-id ...]]",
        "Describes the connections on all nodes, one connection per line.",
    ),
    command("no-evict", 3, &[Admin, Loading], Connection)
        .docs("ON|OFF", "Has no effect, because connections are never evicted."),
    command("no-touch", 3, &[Loading], Connection)
        .docs("ON|OFF", "Has no effect. Reads still count as a use of their keys."),
    command("pause", -3, &[Admin, Loading], Connection).docs(
        "timeout-ms [WRITE|ALL]",
        "Suspends new commands, or only writes, on the RESP ports of all nodes. Running commands, \
            gRPC requests and key expiry are not affected.",
    ),
    command("reply", 3, &[Loading], Connection)
        .docs("ON|OFF|SKIP", "Turns replies to this connection on or off."),
    command("setinfo", 4, &[Loading], Connection).docs(
        "LIB-NAME name | LIB-VER version",
        "Sets the library name or version that `CLIENT LIST` shows.",
    ),
    command("setname", 3, &[Loading], Connection)
        .docs("name", "Sets the connection name that `CLIENT LIST` shows."),
    command("tracking", -3, &[Loading], Connection).docs(
        "ON|OFF [REDIRECT client-id] [PREFIX prefix \
    ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
        "Turns invalidation messages for client-side caching on or off.",
    ),
    command("trackinginfo", 2, &[Loading], Connection)
        .docs("", "Describes this connection's tracking settings."),
    command("unblock", -3, &[Admin, Loading], Connection).docs(
        "client-id [TIMEOUT|ERROR]",
        "Unblocks a connection, on any node, that is waiting in a blocking command.",
    ),
    command("unordered", 3, &[Loading], Connection).docs(
        "ON|OFF",
        "With `ON`, the following commands of a pipeline may run concurrently if they are for \
         different Raft groups. Commands on the same key and all replies keep their order. \
         Overrides the [user's setting](../operate/users.md#unordered-pipelines) until `RESET`. \
         Not allowed inside `MULTI`.",
    ),
    command("unpause", 2, &[Admin, Loading], Connection)
        .docs("", "Cancels `CLIENT PAUSE`. This command itself is never paused."),
];
