//! Redis Cluster commands.

use crate::Command;
use crate::command::row::*;

pub(super) const COMMANDS: &[Command] = &[
    command("asking", 1, &[Fast, Loading], Cluster)
        .docs("", "Always fails, because Flin moves partitions without ASK redirections."),
    command("cluster", -2, &[Loading], Cluster)
        .docs("subcommand", "Describes the topology in the format of Redis Cluster.")
        .subcommands(CLUSTER),
    command("readonly", 1, &[Fast, Loading], Cluster).docs(
        "",
        "Lets any replica serve this connection's reads, which may be up to 3 seconds stale.",
    ),
    command("readwrite", 1, &[Fast, Loading], Cluster)
        .docs("", "Cancels `READONLY`, so that reads are linearizable again."),
];

const CLUSTER: &[Command] = &[
    command("countkeysinslot", 3, &[Loading], Cluster).docs(
        "slot",
        "Always fails, because keys are not counted by slot. Use `DBSIZE` to count all keys.",
    ),
    command("getkeysinslot", 4, &[Loading], Cluster).docs(
        "slot count",
        "Always fails, because keys are not indexed by slot. Use `SCAN` instead.",
    ),
    command("help", 2, &[Loading], Cluster).docs("", "Lists the subcommands."),
    command("info", 2, &[Loading], Cluster)
        .docs("", "Returns the cluster's state and its number of nodes and slots."),
    command("keyslot", 3, &[Loading], Cluster).docs("key", "Returns the hash slot of a key."),
    command("myid", 2, &[Loading], Cluster)
        .docs("", "Returns this node's id as 40 hexadecimal digits."),
    command("nodes", 2, &[Loading], Cluster)
        .docs("", "Describes the nodes and the slots that they lead, one node per line."),
    command("shards", 2, &[Loading], Cluster)
        .docs("", "Lists the nodes that lead slots, together with their slots."),
    command("slots", 2, &[Loading], Cluster)
        .docs("", "Returns the slot ranges and the node that leads each range."),
];
