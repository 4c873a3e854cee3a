//! Transactions.

use crate::command::row::*;
use crate::{Args, Command, Procedure, Result, Tx};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("discard", 1, &[Fast, Loading, NoMulti], Transactions).says("", "Drops the commands since `MULTI`, and all watches."),
    command("exec", 1, &[Loading, NoMulti], Transactions).says("", "Executes the commands since `MULTI` atomically and returns their replies; does nothing and returns null if a watched key has changed."),
    command("multi", 1, &[Fast, Loading, NoMulti], Transactions).says("", "Queues the following commands until `EXEC`; reads among them see earlier writes."),
    command("unwatch", 1, &[Fast, Loading], Transactions).says("", "Removes all watches."),
    command("watch", -2, &[Fast, NoMulti], Transactions).runs(watch).over(ALL_KEYS, Scope::Connection).says("key [key ...]", "Makes the next `EXEC` do nothing if one of these keys changes before it."),
];

fn watch(tx: &mut Tx, args: &mut Args) -> Result {
    tx.on_clients_node(args.name, Procedure::Watch(args.rest().to_vec()))
}
