//! The `ACL` commands, which manage users.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[command("acl", -2, &[Loading], Server)
    .docs("subcommand", "Inspects and changes the users of the whole cluster.")
    .subcommands(ACL)];

const ACL: &[Command] = &[
    command("cat", -2, &[Loading], Server)
        .docs("[category]", "Lists the command categories, or the commands in one category."),
    command("deluser", -3, &[Admin], Server).docs(
        "username [username ...]",
        "Deletes users and closes their connections on all nodes. Returns the number deleted.",
    ),
    command("dryrun", -4, &[Admin, Loading], Server).docs(
        "username command [argument ...]",
        "Returns OK if the user may run the command, or otherwise the reason for the denial.",
    ),
    command("genpass", -2, &[Loading], Server)
        .docs("[bits]", "Returns a random password, which has 256 bits by default."),
    command("getuser", 3, &[Admin, Loading], Server).docs("username", "Returns a user's rules."),
    command("help", 2, &[Loading], Server).docs("", "Lists the subcommands."),
    command("list", 2, &[Admin, Loading], Server).docs("", "Returns the rules of all users."),
    command("load", 2, &[Admin, Loading], Server)
        .docs("", "Always fails, because Flin has no ACL file."),
    command("log", -2, &[Admin, Loading], Server).docs(
        "[count|RESET]",
        "Returns the requests that this node denied most recently, or clears that log.",
    ),
    command("save", 2, &[Admin, Loading], Server)
        .docs("", "Returns OK, because every change to a user is already on disk."),
    command("setuser", -3, &[Admin], Server)
        .docs("username [rule ...]", "Creates or changes a user on all nodes."),
    command("users", 2, &[Admin, Loading], Server).docs("", "Returns the names of all users."),
    command("whoami", 2, &[Loading], Server)
        .docs("", "Returns the name of this connection's user."),
];
