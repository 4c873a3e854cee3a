//! Commands of Redis Cluster.

use crate::Command;
use crate::command::row::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("asking", 1, &[Fast, Loading], Cluster).says("", "Refused: Flin moves partitions without ASK redirections."),
    command("cluster", -2, &[Loading], Cluster).says("subcommand", "The topology, as Redis Cluster describes its own.").with(CLUSTER),
    command("readonly", 1, &[Fast, Loading], Cluster).says("", "Allows any replica to serve reads of this connection, at most 3 seconds stale."),
    command("readwrite", 1, &[Fast, Loading], Cluster).says("", "Ends `READONLY`: reads are linearizable again."),
];

const CLUSTER: &[Command] = &[
    command("countkeysinslot", 3, &[Loading], Cluster)
        .says("slot", "Refused: keys are not counted by slot; `DBSIZE` counts them all."),
    command("getkeysinslot", 4, &[Loading], Cluster)
        .says("slot count", "Refused: keys are not listed by slot; use `SCAN`."),
    command("help", 2, &[Loading], Cluster).says("", "Returns the subcommands."),
    command("info", 2, &[Loading], Cluster)
        .says("", "Returns the state of the cluster and the number of its nodes and slots."),
    command("keyslot", 3, &[Loading], Cluster).says("key", "Returns the hash slot of a key."),
    command("myid", 2, &[Loading], Cluster)
        .says("", "Returns this node's id as 40 hexadecimal digits."),
    command("nodes", 2, &[Loading], Cluster)
        .says("", "Describes the nodes and the slots they lead, one line each."),
    command("shards", 2, &[Loading], Cluster)
        .says("", "Describes the nodes that lead slots, with their slots."),
    command("slots", 2, &[Loading], Cluster)
        .says("", "Returns ranges of slots and the node that leads each."),
];
