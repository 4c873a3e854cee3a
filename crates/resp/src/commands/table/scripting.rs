//! Scripts and functions.

use super::*;

const DECLARED_KEYS: Keys = Keys::Counted { at: 2, destination: false };

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("eval", -3, &[Write, MovableKeys], Scripting).over(DECLARED_KEYS, Scope::Partition).says("script numkeys [key [key ...]] [arg [arg ...]]", "Runs a Lua script as one transaction."),
    command("eval_ro", -3, &[ReadOnly, MovableKeys], Scripting).over(DECLARED_KEYS, Scope::Partition).says("script numkeys [key [key ...]] [arg [arg ...]]", "Runs a Lua script that must not write."),
    command("evalsha", -3, &[Write, MovableKeys], Scripting).over(DECLARED_KEYS, Scope::Partition).says("sha1 numkeys [key [key ...]] [arg [arg ...]]", "Runs a stored script as one transaction."),
    command("evalsha_ro", -3, &[ReadOnly, MovableKeys], Scripting).over(DECLARED_KEYS, Scope::Partition).says("sha1 numkeys [key [key ...]] [arg [arg ...]]", "Runs a stored script that must not write."),
    command("fcall", -3, &[Write, MovableKeys], Scripting).over(DECLARED_KEYS, Scope::Partition).says("function numkeys [key [key ...]] [arg [arg ...]]", "Runs a function as one transaction."),
    command("fcall_ro", -3, &[ReadOnly, MovableKeys], Scripting).over(DECLARED_KEYS, Scope::Partition).says("function numkeys [key [key ...]] [arg [arg ...]]", "Runs a function that has the flag no-writes."),
    command("function", -2, &[], Scripting).says("subcommand", "Manages the function libraries of the cluster.").with(FUNCTION),
    command("script", -2, &[], Scripting).says("subcommand", "Manages the scripts of the cluster.").with(SCRIPT),
];

#[rustfmt::skip]
const FUNCTION: &[Command] = &[
    command("delete", 3, &[Write], Scripting).says("library", "Removes a library."),
    command("dump", 2, &[], Scripting).says("", "Returns all libraries as a payload for FUNCTION RESTORE."),
    command("flush", -2, &[Write], Scripting).says("[ASYNC|SYNC]", "Removes all libraries."),
    command("help", 2, &[Loading], Scripting).says("", "Returns the subcommands."),
    command("kill", 2, &[], Scripting).says("", "Stops the slow functions of all nodes."),
    command("list", -2, &[], Scripting).says("[LIBRARYNAME pattern] [WITHCODE]", "Describes libraries and their functions."),
    command("load", -3, &[Write, DenyOom], Scripting).says("[REPLACE] code", "Stores a library and returns its name."),
    command("restore", -3, &[Write, DenyOom], Scripting).says("payload [FLUSH|APPEND|REPLACE]", "Stores the libraries of a dump."),
    command("stats", 2, &[], Scripting).says("", "Counts libraries and functions, and describes the slowest running one."),
];

#[rustfmt::skip]
const SCRIPT: &[Command] = &[
    command("exists", -3, &[], Scripting).says("sha1 [sha1 ...]", "Returns whether scripts are stored."),
    command("flush", -2, &[], Scripting).says("[ASYNC|SYNC]", "Removes all scripts."),
    command("help", 2, &[Loading], Scripting).says("", "Returns the subcommands."),
    command("kill", 2, &[], Scripting).says("", "Stops the slow scripts of all nodes."),
    command("load", 3, &[], Scripting).says("script", "Stores a script and returns its SHA-1."),
];
