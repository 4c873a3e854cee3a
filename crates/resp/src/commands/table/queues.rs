//! Commands on queues.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("q.ack", -3, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key receipt [receipt ...]", "Removes processed messages; returns how many of the receipts were valid."),
    command("q.config", -2, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key [name value ...]", "Returns the settings of a queue, or changes some."),
    command("q.dead", -2, &[ReadOnly], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count]", "Returns dead messages, which were delivered too often, with their reasons."),
    command("q.delete", 2, &[Write], Queue).over(ONE_KEY, Scope::Key).says("key", "Deletes a queue with its messages and settings; returns 1 if it existed, else 0."),
    command("q.extend", -4, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key ms receipt [receipt ...]", "Makes leases end this many milliseconds from now; returns how many of the receipts were valid."),
    command("q.len", 2, &[ReadOnly, Fast], Queue).over(ONE_KEY, Scope::Key).says("key", "Counts the messages that are ready, leased, delayed and dead; all are 0 if the key does not exist."),
    command("q.nack", -3, &[Write, Fast], Queue).over(ONE_KEY, Scope::Key).says("key <receipt | [DELAY ms] [REASON words] RECEIPTS receipt [receipt ...]>", "Returns messages to the queue, to be taken again, and returns how many of the receipts were valid."),
    command("q.peek", -2, &[ReadOnly, Fast], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count]", "Returns the messages that would be taken next, without a lease."),
    command("q.pop", -2, &[Write, Fast, Blocking], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count] [WAIT ms]", "Removes messages and returns them; they are lost if the reply is."),
    command("q.purge", 2, &[Write], Queue).over(ONE_KEY, Scope::Key).says("key", "Removes all messages and returns their number; the settings stay."),
    command("q.push", -3, &[Write, DenyOom, Fast], Queue).over(ONE_KEY, Scope::Key).says("key <payload | [DELAY ms] [PRIORITY 0-9] [TTL ms] [HEADER name value ...] <VALUES payload [payload ...] | ID words VALUES payload>>", "Adds messages and returns their ids; a message with a known `ID` is not added again. Fails with `QUEUEFULL` if no message fits. If only some fit, the array has that error in place of the id of each of the others: check every element."),
    command("q.redrive", -2, &[Write], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count] [REASON words]", "Makes dead messages ready again and returns how many: at most 1,000 at a time. With `REASON`, only those of the 10,000 oldest whose reason contains this text."),
    command("q.take", -2, &[Write, Fast, Blocking], Queue).over(ONE_KEY, Scope::Key).says("key [COUNT count] [VISIBLE ms] [WAIT ms]", "Leases messages; returns id, receipt, payload, number of deliveries and headers of each."),
];
