//! Transaction commands.

use bytes::Bytes;
use flin_data::operation::{Read, Reply};

use crate::command::row::*;
use crate::reply::to_resp;
use crate::{Args, Command, Operation, Procedure, Result, Tx};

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

/// Returns the versions of the keys. The client's node remembers them, and replies `OK`.
fn watch(tx: &mut Tx, args: &mut Args) -> Result {
    let keys = args.rest();
    let read = |key: &Bytes| Operation::Read(Read::Version { key: key.clone() });
    keys.iter().try_for_each(|key| read(key).check())?;

    let versions = match tx.is_dry() {
        true => tx.defer(Procedure::Watch(keys.to_vec()))?,
        false => tx.execute_each(keys.iter().map(read).collect())?,
    };
    Ok(to_resp(Reply::Array(versions)))
}
