//! Pub/sub commands. The handlers here only run inside transactions. Otherwise the connection
//! executes these commands itself.

use bytes::Bytes;
use flin_data::operation::{KEY_BYTES_MAX, PATTERN_BYTES_MAX};
use flin_proto::peer::{Publication, SubscriptionKind};
use flin_resp::Value;

use crate::{Args, Command, Result, Tx, errors};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const PUBSUB: &[Command] = &[
        command("channels", -2, &[], PubSub)
            .docs("[pattern]", "Returns the channels that have subscribers."),
        command("help", 2, &[], PubSub).docs("", "Lists the subcommands."),
        command("numpat", 2, &[], PubSub)
            .docs("", "Returns the number of patterns that have subscribers."),
        command("numsub", -2, &[], PubSub)
            .docs("[channel ...]", "Returns the number of subscribers to each channel."),
        command("shardchannels", -2, &[], PubSub)
            .docs("[pattern]", "Returns the shard channels that have subscribers."),
        command("shardnumsub", -2, &[], PubSub)
            .docs("[shardchannel ...]", "Returns the number of subscribers to each shard channel."),
    ];
    &[
        command("psubscribe", -2, &[Loading], PubSub)
            .handler(refuse)
            .docs("pattern [pattern ...]", "Subscribes to all channels that match the patterns."),
        command("publish", 3, &[Fast], PubSub).handler(|tx, args| publish(tx, args, false)).docs(
            "channel message",
            "Sends a message to the subscribers on all nodes and returns how many there are.",
        ),
        command("pubsub", -2, &[], PubSub)
            .docs(
                "subcommand",
                "Describes the subscriptions of all nodes on port 6380, or of this node on 6384.",
            )
            .subcommands(PUBSUB),
        command("punsubscribe", -1, &[Loading], PubSub)
            .handler(refuse)
            .docs("[pattern ...]", "Unsubscribes from the given patterns, or from all patterns."),
        command("spublish", 3, &[Fast], PubSub)
            .handler(|tx, args| publish(tx, args, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "shardchannel message",
                "Sends a message to a shard channel. Any node accepts the message.",
            ),
        command("ssubscribe", -2, &[], PubSub)
            .handler(refuse)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "shardchannel [shardchannel ...]",
                "Subscribes to shard channels. Any node accepts the subscription.",
            ),
        command("subscribe", -2, &[Loading], PubSub)
            .handler(refuse)
            .docs("channel [channel ...]", "Subscribes to channels."),
        command("sunsubscribe", -1, &[], PubSub)
            .handler(refuse)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "[shardchannel ...]",
                "Unsubscribes from the given shard channels, or from all shard channels.",
            ),
        command("unsubscribe", -1, &[Loading], PubSub)
            .handler(refuse)
            .docs("[channel ...]", "Unsubscribes from the given channels, or from all channels."),
    ]
};

/// Publishes a message after the transaction has committed. The messages of one Raft group are
/// therefore sent in log order.
fn publish(tx: &mut Tx, args: &mut Args, is_sharded: bool) -> Result {
    let mut publication = publication(args.rest(), is_sharded)?;

    tx.begin()?;
    publication.id = tx.environment()?.publication_id(tx.report.publications.len());
    let messages = tx.environment()?.messages().clone();
    let count = messages.subscribers(&publication);
    tx.report.publications.push(publication.clone());
    tx.after_commit(move || messages.publish(publication));
    Ok(Value::Integer(count.cast_signed()))
}

/// Rejects the command, because a transaction cannot change subscriptions.
fn refuse(tx: &mut Tx, _: &mut Args) -> Result {
    tx.begin()?;
    Ok(errors::static_error("ERR Command not allowed inside a transaction"))
}

/// Parses the arguments `rest` of `PUBLISH` or `SPUBLISH` into a publication.
pub fn publication(rest: &[Bytes], is_sharded: bool) -> Result<Publication, Value> {
    check_name(SubscriptionKind::Channel, &rest[0])?;
    Ok(Publication { channel: rest[0].clone(), payload: rest[1].clone(), is_sharded, id: None })
}

/// Checks the length of a channel name or pattern. The lengths are limited because the cost of
/// matching can be proportional to their product.
pub fn check_name(kind: SubscriptionKind, name: &[u8]) -> Result<(), Value> {
    let (what, bytes_max) = match kind {
        SubscriptionKind::Pattern => ("pattern", PATTERN_BYTES_MAX),
        _ => ("channel name", KEY_BYTES_MAX),
    };
    if name.len() > bytes_max {
        return Err(Value::error(format!("ERR {what} is longer than {bytes_max} bytes")));
    }
    Ok(())
}
