//! Publish and subscribe.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("psubscribe", -2, &[Loading], PubSub).says("pattern [pattern ...]", "Subscribes to the channels that match patterns."),
    command("publish", 3, &[Fast], PubSub).says("channel message", "Sends a message to the subscribers on all nodes, and returns their number."),
    command("pubsub", -2, &[], PubSub).says("subcommand", "Describes subscriptions: of all nodes on port 6380, of this node on 6384.").with(PUBSUB),
    command("punsubscribe", -1, &[Loading], PubSub).says("[pattern ...]", "Unsubscribes from patterns, or from all."),
    command("spublish", 3, &[Fast], PubSub).over(ONE_KEY, Scope::Key).says("shardchannel message", "Sends a message to a shard channel, through any node."),
    command("ssubscribe", -2, &[], PubSub).over(ALL_KEYS, Scope::Partition).says("shardchannel [shardchannel ...]", "Subscribes to shard channels, on any node."),
    command("subscribe", -2, &[Loading], PubSub).says("channel [channel ...]", "Subscribes to channels."),
    command("sunsubscribe", -1, &[], PubSub).over(ALL_KEYS, Scope::Partition).says("[shardchannel ...]", "Unsubscribes from shard channels, or from all."),
    command("unsubscribe", -1, &[Loading], PubSub).says("[channel ...]", "Unsubscribes from channels, or from all."),
];

#[rustfmt::skip]
const PUBSUB: &[Command] = &[
    command("channels", -2, &[], PubSub).says("[pattern]", "Returns the channels that have subscribers."),
    command("help", 2, &[], PubSub).says("", "Returns the subcommands."),
    command("numpat", 2, &[], PubSub).says("", "Returns the number of patterns that have subscribers."),
    command("numsub", -2, &[], PubSub).says("[channel ...]", "Returns the numbers of subscribers of channels."),
    command("shardchannels", -2, &[], PubSub).says("[pattern]", "Returns the shard channels that have subscribers."),
    command("shardnumsub", -2, &[], PubSub).says("[shardchannel ...]", "Returns the numbers of subscribers of shard channels."),
];
