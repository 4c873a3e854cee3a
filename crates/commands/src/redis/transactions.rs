//! Transactions.

use crate::command::row::*;
use crate::{Args, Command, Procedure, Result, Tx};

pub(super) const COMMANDS: &[Command] = &[
    command("discard", 1, &[Fast, Loading, NoMulti], Transactions)
        .docs("", "Drops the commands since `MULTI`, and all watches."),
    command("exec", 1, &[Loading, NoMulti], Transactions).docs(
        "",
        "Executes the commands since `MULTI` atomically and returns their replies; does \
             nothing and returns null if a watched key has changed.",
    ),
    command("multi", 1, &[Fast, Loading, NoMulti], Transactions).docs(
        "",
        "Queues the following commands until `EXEC`; reads among them see earlier writes.",
    ),
    command("unwatch", 1, &[Fast, Loading], Transactions).docs("", "Removes all watches."),
    command("watch", -2, &[Fast, NoMulti], Transactions)
        .handler(watch)
        .keys(ALL_KEYS, Scope::Connection)
        .docs(
            "key [key ...]",
            "Makes the next `EXEC` do nothing if one of these keys changes before it.",
        ),
];

fn watch(tx: &mut Tx, args: &mut Args) -> Result {
    tx.on_clients_node(args.name, Procedure::Watch(args.rest().to_vec()))
}
