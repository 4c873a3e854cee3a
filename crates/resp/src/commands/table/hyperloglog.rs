//! Commands on HyperLogLogs.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("pfadd", -2, &[Write, DenyOom, Fast], HyperLogLog).over(ONE_KEY, Scope::Key).says("key [element ...]", "Adds elements; returns 1 if the estimate may have changed, else 0."),
    command("pfcount", -2, &[ReadOnly], HyperLogLog).over(ALL_KEYS, Scope::Partition).says("key [key ...]", "Estimates the number of distinct elements, with a standard error of 0.81 %."),
    command("pfmerge", -2, &[Write, DenyOom], HyperLogLog).over(ALL_KEYS, Scope::Partition).says("destination [key ...]", "Adds the elements of other HyperLogLogs to one."),
];
