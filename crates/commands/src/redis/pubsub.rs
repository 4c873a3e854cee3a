//! Publish and subscribe. Outside of transactions, the connection executes these commands.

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
        command("help", 2, &[], PubSub).docs("", "Returns the subcommands."),
        command("numpat", 2, &[], PubSub)
            .docs("", "Returns the number of patterns that have subscribers."),
        command("numsub", -2, &[], PubSub)
            .docs("[channel ...]", "Returns the numbers of subscribers of channels."),
        command("shardchannels", -2, &[], PubSub)
            .docs("[pattern]", "Returns the shard channels that have subscribers."),
        command("shardnumsub", -2, &[], PubSub)
            .docs("[shardchannel ...]", "Returns the numbers of subscribers of shard channels."),
    ];
    &[
        command("psubscribe", -2, &[Loading], PubSub)
            .handler(refuse)
            .docs("pattern [pattern ...]", "Subscribes to the channels that match patterns."),
        command("publish", 3, &[Fast], PubSub).handler(|tx, args| publish(tx, args, false)).docs(
            "channel message",
            "Sends a message to the subscribers on all nodes, and returns their number.",
        ),
        command("pubsub", -2, &[], PubSub)
            .docs(
                "subcommand",
                "Describes subscriptions: of all nodes on port 6380, of this node on 6384.",
            )
            .subcommands(PUBSUB),
        command("punsubscribe", -1, &[Loading], PubSub)
            .handler(refuse)
            .docs("[pattern ...]", "Unsubscribes from patterns, or from all."),
        command("spublish", 3, &[Fast], PubSub)
            .handler(|tx, args| publish(tx, args, true))
            .keys(ONE_KEY, Scope::Key)
            .docs("shardchannel message", "Sends a message to a shard channel, through any node."),
        command("ssubscribe", -2, &[], PubSub)
            .handler(refuse)
            .keys(ALL_KEYS, Scope::Partition)
            .docs("shardchannel [shardchannel ...]", "Subscribes to shard channels, on any node."),
        command("subscribe", -2, &[Loading], PubSub)
            .handler(refuse)
            .docs("channel [channel ...]", "Subscribes to channels."),
        command("sunsubscribe", -1, &[], PubSub)
            .handler(refuse)
            .keys(ALL_KEYS, Scope::Partition)
            .docs("[shardchannel ...]", "Unsubscribes from shard channels, or from all."),
        command("unsubscribe", -1, &[Loading], PubSub)
            .handler(refuse)
            .docs("[channel ...]", "Unsubscribes from channels, or from all."),
    ]
};

/// The message leaves after the commit, so those of a Raft group leave in the order of its log.
fn publish(tx: &mut Tx, args: &mut Args, is_sharded: bool) -> Result {
    let publication = publication(args.rest(), is_sharded)?;

    tx.begin()?;
    let messages = tx.environment()?.messages().clone();
    let count = messages.subscribers(&publication);
    tx.outcome.has_published = true;
    tx.after_commit(move || messages.publish(publication));
    Ok(Value::Integer(count.cast_signed()))
}

/// A transaction cannot change subscriptions.
fn refuse(tx: &mut Tx, _: &mut Args) -> Result {
    tx.begin()?;
    Ok(errors::constant("ERR Command not allowed inside a transaction"))
}

/// The message of PUBLISH or SPUBLISH with the arguments `rest`.
pub fn publication(rest: &[Bytes], is_sharded: bool) -> Result<Publication, Value> {
    check_name(SubscriptionKind::Channel, &rest[0])?;
    Ok(Publication { channel: rest[0].clone(), payload: rest[1].clone(), is_sharded })
}

/// Limits names, because matching may take the product of the lengths of pattern and channel.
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
