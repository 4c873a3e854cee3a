//! Commands about the connection.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("auth", -2, &[Fast, Loading, NoAuth], Connection).says("[username] password", "Authenticates the connection; the only user is `default`."),
    command("client", -2, &[Loading], Connection).says("subcommand", "Describes and closes connections.").with(CLIENT),
    command("echo", 2, &[Fast, Loading], Connection).says("message", "Returns its argument."),
    command("hello", -1, &[Fast, Loading, NoAuth], Connection).says("[protover [AUTH username password] [SETNAME name]]", "Selects RESP2 or RESP3 and describes the server."),
    command("ping", -1, &[Fast, Loading], Connection).says("[message]", "Returns PONG, or its argument."),
    command("quit", -1, &[Fast, Loading, NoAuth, NoMulti], Connection).says("", "Closes the connection after its replies are sent."),
    command("reset", 1, &[Fast, Loading, NoAuth, NoMulti], Connection).says("", "Resets the connection: RESP2, no name, not authenticated."),
    command("select", 2, &[Fast, Loading], Connection).says("index", "Accepts database 0, the only one."),
];

const CLIENT: &[Command] = &[
    command("getname", 2, &[Loading], Connection).says("", "Returns the name of this connection."),
    command("help", 2, &[Loading], Connection).says("", "Returns the subcommands."),
    command("id", 2, &[Loading], Connection)
        .says("", "Returns the id of this connection; ids are never reused while the node runs."),
    command("info", 2, &[Loading], Connection).says("", "Describes this connection."),
    command("kill", -3, &[Admin, Loading], Connection).says(
        "ID client-id | ADDR ip:port | LADDR ip:port | SKIPME yes|no ...",
        "Closes connections of this port.",
    ),
    command("list", -2, &[Admin, Loading], Connection).says(
        "[ID client-id [client-id ...]]",
        "Describes the connections of this port, one line each.",
    ),
    command("no-evict", 3, &[Admin, Loading], Connection)
        .says("ON|OFF", "Accepted without effect: connections are never evicted."),
    command("no-touch", 3, &[Loading], Connection)
        .says("ON|OFF", "Accepted without effect: reading a key does not change it."),
    command("setinfo", 4, &[Loading], Connection)
        .says("LIB-NAME name | LIB-VER version", "Names the client library, for `CLIENT LIST`."),
    command("setname", 3, &[Loading], Connection)
        .says("name", "Names this connection, for `CLIENT LIST`."),
];
