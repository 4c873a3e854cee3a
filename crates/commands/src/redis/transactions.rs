//! Transaction commands.

use crate::command::row::*;
use crate::{Args, Command, Procedure, Result, Tx};

pub(super) const COMMANDS: &[Command] = &[
    command("discard", 1, &[Fast, Loading, NoMulti], Transactions)
        .docs("", "Discards the commands queued since `MULTI` and unwatches all keys."),
    command("exec", 1, &[Loading, NoMulti], Transactions).docs(
        "",
        "Executes the commands queued since `MULTI` atomically and returns their replies. If a \
             watched key has changed, executes nothing and returns null.",
    ),
    command("multi", 1, &[Fast, Loading, NoMulti], Transactions).docs(
        "",
        "Queues the following commands until `EXEC`. Queued reads see earlier queued writes.",
    ),
    command("unwatch", 1, &[Fast, Loading], Transactions).docs("", "Unwatches all keys."),
    command("watch", -2, &[Fast, NoMulti], Transactions)
        .handler(watch)
        .key_spec(ALL_KEYS, Scope::Connection)
        .docs(
            "key [key ...]",
            "Aborts the next `EXEC` if any of these keys changes in the meantime.",
        ),
];

fn watch(tx: &mut Tx, args: &mut Args) -> Result {
    tx.delegate_to_client_node(args.name, Procedure::Watch(args.rest().to_vec()))
}
