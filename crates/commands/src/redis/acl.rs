//! Commands on users.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[command("acl", -2, &[Loading], Server)
    .docs("subcommand", "Describes and changes the users of the whole cluster.")
    .subcommands(ACL)];

const ACL: &[Command] = &[
    command("cat", -2, &[Loading], Server)
        .docs("[category]", "Returns the categories, or the commands of one."),
    command("deluser", -3, &[Admin], Server).docs(
        "username [username ...]",
        "Deletes users and closes their connections on all nodes; returns how many existed.",
    ),
    command("dryrun", -4, &[Admin, Loading], Server).docs(
        "username command [argument ...]",
        "Returns OK if the user may run the command, else the reason.",
    ),
    command("genpass", -2, &[Loading], Server)
        .docs("[bits]", "Returns a random password, by default of 256 bits."),
    command("getuser", 3, &[Admin, Loading], Server).docs("username", "Describes a user."),
    command("help", 2, &[Loading], Server).docs("", "Returns the subcommands."),
    command("list", 2, &[Admin, Loading], Server).docs("", "Returns the rules of all users."),
    command("load", 2, &[Admin, Loading], Server).docs("", "Refused: there is no ACL file."),
    command("log", -2, &[Admin, Loading], Server)
        .docs("[count|RESET]", "Returns the latest refusals of this node, or forgets them."),
    command("save", 2, &[Admin, Loading], Server)
        .docs("", "Returns OK: every change of a user is on disk."),
    command("setuser", -3, &[Admin], Server)
        .docs("username [rule ...]", "Creates or changes a user on all nodes."),
    command("users", 2, &[Admin, Loading], Server).docs("", "Returns the names of all users."),
    command("whoami", 2, &[Loading], Server).docs("", "Returns the user of this connection."),
];
