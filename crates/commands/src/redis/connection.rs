//! Commands about the connection.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[
    command("auth", -2, &[Fast, Loading, NoAuth], Connection).docs(
        "[username] password",
        "Authenticates the connection; without a name as the user `default`.",
    ),
    command("client", -2, &[Loading], Connection)
        .docs("subcommand", "Describes and closes connections.")
        .subcommands(CLIENT),
    command("echo", 2, &[Fast, Loading], Connection).docs("message", "Returns its argument."),
    command("hello", -1, &[Fast, Loading, NoAuth], Connection).docs(
        "[protover [AUTH username password] [SETNAME name]]",
        "Selects RESP2 or RESP3 and describes the server.",
    ),
    command("ping", -1, &[Fast, Loading], Connection)
        .docs("[message]", "Returns PONG, or its argument."),
    command("quit", -1, &[Fast, Loading, NoAuth, NoMulti], Connection)
        .docs("", "Closes the connection after its replies are sent."),
    command("reset", 1, &[Fast, Loading, NoAuth, NoMulti], Connection)
        .docs("", "Resets the connection: RESP2, no name, not authenticated."),
    command("select", 2, &[Fast, Loading], Connection)
        .docs("index", "Selects a database from 0 to 15; port 6384 has only database 0."),
];

const CLIENT: &[Command] = &[
    command("caching", 3, &[Loading], Connection)
        .docs("YES|NO", "Says whether the keys of the next command are tracked."),
    command("getname", 2, &[Loading], Connection).docs("", "Returns the name of this connection."),
    command("getredir", 2, &[Loading], Connection).docs(
        "",
        "Returns the id of the connection that \
    gets the invalidations.",
    ),
    command("help", 2, &[Loading], Connection).docs("", "Returns the subcommands."),
    command("id", 2, &[Loading], Connection)
        .docs("", "Returns the id of this connection; ids are never reused while the node runs."),
    command("info", 2, &[Loading], Connection).docs("", "Describes this connection."),
    command("kill", -3, &[Admin, Loading], Connection).docs(
        "ID client-id | ADDR ip:port | LADDR ip:port | TYPE NORMAL|PUBSUB|MASTER|REPLICA|SLAVE | \
         USER username | MAXAGE seconds | SKIPME YES|NO ...",
        "Closes connections [on all nodes](#commands-on-all-nodes); an address alone is accepted \
         too.",
    ),
    command("list", -2, &[Admin, Loading], Connection).docs(
        "[TYPE NORMAL|PUBSUB|MASTER|REPLICA] [ID client-id [client-id ...]]",
        "Describes the connections on all nodes, one line each.",
    ),
    command("no-evict", 3, &[Admin, Loading], Connection)
        .docs("ON|OFF", "Accepted without effect: connections are never evicted."),
    command("no-touch", 3, &[Loading], Connection)
        .docs("ON|OFF", "Accepted without effect: reads still count as a use of their keys."),
    command("pause", -3, &[Admin, Loading], Connection).docs(
        "timeout-ms [WRITE|ALL]",
        "Holds back new commands, or only writes, on the RESP \
            ports of all nodes. Running commands, gRPC and expiry go on.",
    ),
    command("reply", 3, &[Loading], Connection)
        .docs("ON|OFF|SKIP", "Turns the replies of this connection on or off."),
    command("setinfo", 4, &[Loading], Connection)
        .docs("LIB-NAME name | LIB-VER version", "Names the client library, for `CLIENT LIST`."),
    command("setname", 3, &[Loading], Connection)
        .docs("name", "Names this connection, for `CLIENT LIST`."),
    command("tracking", -3, &[Loading], Connection).docs(
        "ON|OFF [REDIRECT client-id] [PREFIX prefix \
    ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
        "Turns invalidations for client-side caching on or off.",
    ),
    command("trackinginfo", 2, &[Loading], Connection)
        .docs("", "Describes the tracking of this connection."),
    command("unblock", -3, &[Admin, Loading], Connection).docs(
        "client-id [TIMEOUT|ERROR]",
        "Ends the blocking command of a connection on any node.",
    ),
    command("unpause", 2, &[Admin, Loading], Connection)
        .docs("", "Ends `CLIENT PAUSE`; it is never held back itself."),
];
