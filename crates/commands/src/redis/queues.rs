//! Commands on queues. Their names begin with `Q.`, as those of Redis modules do.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    Message, PRIORITY_MAX, QUEUE_MS_MAX, QueueRead, QueueSetting, QueueWrite, Read, Receipt, Reply,
    Write,
};
use flin_data::slot::{partition_of, slot_of};
use flin_groups::routing::requests::{RequestError, Requests};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{Options, named_natural, number_in};
use super::{Plan, Procedure};
use crate::Mode;
use crate::context::Context;
use crate::errors::{self, SYNTAX};
use crate::keyspace::queue_settings::unit_and_range;
use crate::keyspace::queues::{Queues, receipts_by_shard};
use crate::operation::Operation;
use crate::reply::{Format, fields, first, plain, value};

/// A command on a queue that may have several shards.
pub(crate) struct QueueCommand {
    queue: Bytes,
    action: Action,
    format: Format,
}

enum Action {
    Write(QueueWrite),
    Read(QueueRead),
    /// Leases messages, and waits for them if there are none.
    Take {
        lease: QueueWrite,
        wait: Duration,
    },
    /// Acknowledges, extends or returns leased messages of each shard.
    Settle(BTreeMap<u32, QueueWrite>),
    Delete,
}

impl QueueCommand {
    pub(crate) fn queue(&self) -> &Bytes {
        &self.queue
    }

    /// Whether one operation does it if the queue has a single shard, even if that has just changed.
    pub(crate) fn may_be_single(&self) -> bool {
        match &self.action {
            Action::Take { wait, .. } => wait.is_zero(),
            Action::Write(QueueWrite::Configure { .. } | QueueWrite::Purge) => false,
            _ => true,
        }
    }

    /// The same on the first shard alone, without waiting.
    ///
    /// # Errors
    /// The command, if one operation cannot do it.
    pub(crate) fn single(self) -> Result<(Operation, Format), Box<Self>> {
        let write = match self.action {
            Action::Write(QueueWrite::Configure { ref settings })
                if settings.iter().any(|(setting, _)| *setting == QueueSetting::Shards) =>
            {
                return Err(self.into());
            }
            Action::Settle(mut writes) if writes.len() == 1 => match writes.remove(&0) {
                Some(write) => write,
                None => return Err(QueueCommand { action: Action::Settle(writes), ..self }.into()),
            },
            Action::Write(write) | Action::Take { lease: write, .. } => write,
            Action::Read(read) => {
                let read = Read::Queue { key: self.queue, read };
                return Ok((Operation::Read(read), self.format));
            }
            Action::Settle(_) | Action::Delete => return Err(self.into()),
        };
        let write = Write::Queue { key: self.queue, write };
        Ok((Operation::Write(write), self.format))
    }

    pub(super) async fn run(self, context: Context<'_>) -> Value {
        let Context { command, keyspace, client, mode, stale_reads, topology, .. } = context;
        let slot = slot_of(&self.queue);
        let partition = partition_of(slot, keyspace.partitions);
        let leader = topology.leaders.get(usize::from(partition.0)).copied().flatten();
        // Any node could do it. But a client that knows the cluster is told where the queue is.
        if mode == Mode::Redirect && !stale_reads && leader != Some(topology.node) {
            let error = RequestError::NotLeader { leader };
            return errors::failed(&error, true, Some(slot), mode, topology);
        }
        let (queue, queues) = (&self.queue, Queues { keyspace });
        let reply = match self.action {
            Action::Write(write) => queues.write(queue, write).await,
            Action::Read(read) => queues.read(queue, read).await,
            Action::Take { lease, wait } => queues.take(queue, lease, wait, client.gone()).await,
            Action::Settle(writes) => queues.settle(queue, writes).await,
            Action::Delete => queues.delete(queue).await.map(|deleted| Reply::Int(deleted.into())),
        };
        match reply {
            Ok(reply) => value(reply, self.format, command),
            Err(error) => errors::operation(&error, command, None, Mode::Proxy, topology),
        }
    }
}

fn act(queue: &Bytes, action: Action, format: Format) -> Plan {
    Plan::Procedure(Procedure::Queue(QueueCommand { queue: queue.clone(), action, format }))
}

fn read_queue(queue: &Bytes, read: QueueRead, format: Format) -> Plan {
    act(queue, Action::Read(read), format)
}

fn write_queue(queue: &Bytes, write: QueueWrite, format: Format) -> Plan {
    act(queue, Action::Write(write), format)
}

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    match command.name {
        "q.ack" => settle(key, rest, |receipts| QueueWrite::Acknowledge { receipts }),
        "q.config" => configure(key, rest),
        "q.dead" => Ok(read_queue(key, QueueRead::Dead { count: count(rest, 10)? }, plain)),
        "q.delete" => Ok(act(key, Action::Delete, plain)),
        "q.extend" => {
            let visible_ms = milliseconds("the visibility timeout", &rest[0])?;
            settle(key, &rest[1..], |receipts| QueueWrite::Extend { receipts, visible_ms })
        }
        "q.len" => Ok(read_queue(key, QueueRead::Lengths, |reply, command| {
            fields(reply, LENGTHS, command)
        })),
        "q.nack" => nack(key, rest),
        "q.peek" => Ok(read_queue(key, QueueRead::Peek { count: count(rest, 1)? }, plain)),
        "q.pop" => take(key, rest, Some(0)),
        "q.purge" => Ok(write_queue(key, QueueWrite::Purge, plain)),
        "q.push" => push(key, rest),
        "q.redrive" => Ok(write_queue(key, redrive(rest)?, first)),
        "q.take" => take(key, rest, None),
        _ => Err(SYNTAX),
    }
}

/// The fields of the reply to `Q.LEN`.
const LENGTHS: &[&str] = &["ready", "leased", "delayed", "dead"];

/// The fields of the reply to `Q.CONFIG`.
const SETTINGS: &[&str] = &{
    let mut names = [""; QueueSetting::ALL.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = QueueSetting::ALL[at].as_str();
        at += 1;
    }
    names
};

/// The value of the option `name`: a time in milliseconds.
fn milliseconds(name: &str, argument: &Bytes) -> Result<u64, Value> {
    number_in(name, "milliseconds", argument, 0..=QUEUE_MS_MAX)
}

/// Acknowledges, extends or returns leased messages, at the shards that their receipts name.
fn settle(
    queue: &Bytes,
    receipts: &[Bytes],
    write: impl Fn(Vec<Receipt>) -> QueueWrite,
) -> Result<Plan, Value> {
    let texts = receipts.iter().map(|receipt| std::str::from_utf8(receipt).unwrap_or_default());
    let writes =
        receipts_by_shard(texts, write).map_err(|why| Value::error(why.error_for("receipt")))?;
    let command =
        QueueCommand { queue: queue.clone(), action: Action::Settle(writes), format: plain };
    // Most receipts come from the first shard, however many there are.
    Ok(match command.single() {
        Ok((operation, format)) => Plan::One(operation, format),
        Err(command) => Plan::Procedure(Procedure::Queue(*command)),
    })
}

/// The value of the option `COUNT`.
fn message_count(argument: &Bytes) -> Result<u32, Value> {
    named_natural("COUNT", "messages", argument)
}

/// `[COUNT count]`
fn count(arguments: &[Bytes], otherwise: u32) -> Result<u32, Value> {
    match arguments {
        [] => Ok(otherwise),
        [name, count] if name.eq_ignore_ascii_case(b"count") => message_count(count),
        _ => Err(SYNTAX),
    }
}

/// `[COUNT count] [REASON words]`
fn redrive(arguments: &[Bytes]) -> Result<QueueWrite, Value> {
    let (mut count, mut reason) = (u32::MAX, Bytes::new());
    let mut options = Options::new(arguments);
    while let Some(name) = options.name() {
        match name.as_str() {
            "COUNT" => count = message_count(options.value()?)?,
            "REASON" => reason = options.value()?.clone(),
            _ => return Err(SYNTAX),
        }
    }
    Ok(QueueWrite::Redrive { count, after: 0, reason })
}

/// `payload`, or `[DELAY ms] [PRIORITY 0-9] [TTL ms] [HEADER name value ...] <VALUES payload [payload ...] | ID words VALUES payload>`
fn push(key: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut delay_ms, mut ttl_ms, mut priority) = (0, None, 0);
    let (mut id, mut headers) = (None, Vec::new());
    let mut payloads = arguments;
    if arguments.len() > 1 {
        let mut options = Options::new(arguments);
        let mut taken = 0;
        loop {
            let name = options.name().ok_or(SYNTAX)?;
            taken += 1;
            match name.as_str() {
                "VALUES" => break,
                "DELAY" => delay_ms = milliseconds("DELAY", options.value()?)?,
                "TTL" => ttl_ms = Some(milliseconds("TTL", options.value()?)?),
                "PRIORITY" => {
                    let most = u64::from(PRIORITY_MAX);
                    let number = number_in("PRIORITY", "", options.value()?, 0..=most)?;
                    priority = u8::try_from(number).unwrap_or(PRIORITY_MAX);
                }
                "ID" => id = Some(options.value()?.clone()),
                "HEADER" => {
                    headers.extend([options.value()?.clone(), options.value()?.clone()]);
                    taken += 1;
                }
                _ => return Err(SYNTAX),
            }
            taken += 1;
        }
        payloads = &arguments[taken..];
    }
    if payloads.is_empty() {
        return Err(SYNTAX);
    }
    if id.is_some() && payloads.len() > 1 {
        return Err(errors::constant(
            "ERR syntax error: ID names one message, so VALUES takes one payload",
        ));
    }
    let messages = payloads.iter().map(|payload| Message {
        payload: payload.clone(),
        headers: headers.clone(),
        deduplication: id.clone(),
    });
    let messages: Vec<_> = messages.collect();
    let push = QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard: false };
    let format = if arguments.len() == 1 { first } else { plain };
    Ok(write_queue(key, push, format))
}

/// `[COUNT count] [VISIBLE ms] [WAIT ms]`
fn take(key: &Bytes, arguments: &[Bytes], mut visible_ms: Option<u64>) -> Result<Plan, Value> {
    let (mut count, mut wait) = (1, Duration::ZERO);
    let acknowledges = visible_ms.is_some();
    let mut options = Options::new(arguments);
    while let Some(name) = options.name() {
        match name.as_str() {
            "COUNT" => count = message_count(options.value()?)?,
            "VISIBLE" if !acknowledges => {
                visible_ms = Some(milliseconds("VISIBLE", options.value()?)?).filter(|ms| *ms > 0);
            }
            "WAIT" => wait = Duration::from_millis(milliseconds("WAIT", options.value()?)?),
            _ => return Err(SYNTAX),
        }
    }
    // Nothing to take is there at once.
    let wait = if count > 0 { wait } else { Duration::ZERO };
    let lease = QueueWrite::Lease { count, visible_ms };
    Ok(act(key, Action::Take { lease, wait }, plain))
}

/// `[DELAY ms] [REASON words] RECEIPTS receipt [receipt ...]`, or one receipt
fn nack(key: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut delay_ms, mut reason, mut taken) = (0, Bytes::new(), 0);
    if arguments.len() > 1 {
        let mut options = Options::new(arguments);
        loop {
            let name = options.name().ok_or(SYNTAX)?;
            taken += 1;
            match name.as_str() {
                "RECEIPTS" => break,
                "DELAY" => delay_ms = milliseconds("DELAY", options.value()?)?,
                "REASON" => reason = options.value()?.clone(),
                _ => return Err(SYNTAX),
            }
            taken += 1;
        }
    }
    settle(key, &arguments[taken..], |receipts| QueueWrite::Return {
        receipts,
        delay_ms,
        reason: reason.clone(),
    })
}

/// `[name value ...]`
fn configure(key: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    if arguments.is_empty() {
        return Ok(read_queue(key, QueueRead::Settings, |reply, command| {
            fields(reply, SETTINGS, command)
        }));
    }
    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(SYNTAX) };
    let setting = |[name, value]: &[Bytes; 2]| {
        let setting = QueueSetting::ALL
            .into_iter()
            .find(|setting| name.eq_ignore_ascii_case(setting.as_str().as_bytes()));
        let setting = setting.ok_or_else(|| errors::unknown_setting(name, SETTINGS))?;
        let (unit, allowed) = unit_and_range(setting);
        Ok((setting, number_in(setting.as_str(), unit, value, allowed)?))
    };
    let settings = pairs.iter().map(setting).collect::<Result<_, Value>>()?;
    Ok(write_queue(key, QueueWrite::Configure { settings }, plain))
}
