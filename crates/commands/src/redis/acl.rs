//! Commands on users.

use crate::Command;
use crate::command::row::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("acl", -2, &[Loading], Server).says("subcommand", "Describes and changes the users of the whole cluster.").with(ACL),
];

#[rustfmt::skip]
const ACL: &[Command] = &[
    command("cat", -2, &[Loading], Server).says("[category]", "Returns the categories, or the commands of one."),
    command("deluser", -3, &[Admin], Server).says("username [username ...]", "Deletes users and closes their connections on all nodes; returns how many existed."),
    command("dryrun", -4, &[Admin, Loading], Server).says("username command [argument ...]", "Returns OK if the user may run the command, else the reason."),
    command("genpass", -2, &[Loading], Server).says("[bits]", "Returns a random password, by default of 256 bits."),
    command("getuser", 3, &[Admin, Loading], Server).says("username", "Describes a user."),
    command("help", 2, &[Loading], Server).says("", "Returns the subcommands."),
    command("list", 2, &[Admin, Loading], Server).says("", "Returns the rules of all users."),
    command("load", 2, &[Admin, Loading], Server).says("", "Refused: there is no ACL file."),
    command("log", -2, &[Admin, Loading], Server).says("[count|RESET]", "Returns the latest refusals of this node, or forgets them."),
    command("save", 2, &[Admin, Loading], Server).says("", "Returns OK: every change of a user is on disk."),
    command("setuser", -3, &[Admin], Server).says("username [rule ...]", "Creates or changes a user on all nodes."),
    command("users", 2, &[Admin, Loading], Server).says("", "Returns the names of all users."),
    command("whoami", 2, &[Loading], Server).says("", "Returns the user of this connection."),
];
