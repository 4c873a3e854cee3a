//! The commands that add messages to a queue, and that refer to a message by its `ID`.

use bytes::Bytes;
use flin_data::operation::{
    Job, Message, MessageDescription, PRIORITY_MAX, QueueRead, QueueWrite, Reply, Uniqueness,
};
use flin_resp::Value;

use super::milliseconds;
use crate::arguments::parse_in_range;
use crate::errors::{self, SYNTAX};
use crate::procedure::QueueAction;
use crate::reply::{fields, first, to_resp};
use crate::shards::in_transaction::on_queue;
use crate::{Args, Result, Tx};

pub(super) fn q_push(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let has_options = args.rest().len() > 1;
    let mut options = Job::default();
    while has_options && !args.flag("values") {
        let name = args.option().ok_or(SYNTAX)?;
        parse_option(name.as_str(), args, &mut options)?;
    }

    if args.rest().is_empty() {
        return Ok(SYNTAX);
    }
    let Job { message, priority, delay_ms, ttl_ms, .. } = options;
    if message.deduplication.is_some() && args.rest().len() > 1 {
        return Ok(errors::static_error(
            "ERR syntax error: ID names one message, so VALUES takes one payload",
        ));
    }

    let with_payload = |payload: &Bytes| Message { payload: payload.clone(), ..message.clone() };
    let messages = args.rest().iter().map(with_payload).collect();
    let push = QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard: false };
    on_queue(tx, key, QueueAction::Write(push)).map(if has_options { to_resp } else { first })
}

pub(super) fn q_add(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let mut jobs = Vec::new();
    while !args.rest().is_empty() {
        jobs.push(parse_job(args)?);
    }

    on_queue(tx, key, QueueAction::Write(QueueWrite::Add { jobs, to_shard: false })).map(to_resp)
}

pub(super) fn q_find(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, job_id) = args.parse()?;
    let found = on_queue(tx, key, QueueAction::Read(QueueRead::Find { job_id }))?;
    let Some(message) = found.parse::<Option<MessageDescription>>()? else {
        return Ok(to_resp(Reply::Nil));
    };

    let until_ms = message.waits_until_ms();
    let values = vec![
        Reply::of(message.id),
        Reply::Bytes(message.state.as_str().into()),
        Reply::of(message.payload),
        Reply::of(message.headers),
        Reply::of(message.priority),
        Reply::of(message.deliveries),
        Reply::of(until_ms),
        Reply::of(message.reason),
    ];
    let names =
        ["id", "state", "payload", "headers", "priority", "deliveries", "until-ms", "reason"];
    Ok(fields(Reply::Array(values), &names))
}

pub(super) fn q_cancel(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, job_id) = args.parse()?;
    on_queue(tx, key, QueueAction::Write(QueueWrite::Cancel { job_id })).map(to_resp)
}

/// Parses the options of one message of `Q.ADD`, up to and including its payload.
fn parse_job(args: &mut Args) -> Result<Job, Value> {
    let mut job = Job::default();
    while !args.flag("payload") {
        let missing_payload =
            || errors::static_error("ERR syntax error: each message must end with PAYLOAD payload");
        match args.option().ok_or_else(missing_payload)?.as_str() {
            "UNIQUE" if job.uniqueness == Uniqueness::Recent => job.uniqueness = Uniqueness::Unique,
            "REPLACE" if job.uniqueness == Uniqueness::Recent => {
                job.uniqueness = Uniqueness::Replace;
            }
            "TOKEN" => job.token = Some(args.parse()?),
            "TIMEOUT" => job.timeout_ms = milliseconds("TIMEOUT", args.value()?)?,
            name => parse_option(name, args, &mut job)?,
        }
    }

    job.message.payload = args.parse()?;
    Ok(job)
}

/// Parses the value of an option that `Q.PUSH` and `Q.ADD` have in common.
fn parse_option(name: &str, args: &mut Args, job: &mut Job) -> Result<(), Value> {
    match name {
        "DELAY" => job.delay_ms = milliseconds("DELAY", args.value()?)?,
        "TTL" => job.ttl_ms = Some(milliseconds("TTL", args.value()?)?),
        "PRIORITY" => {
            let number = parse_in_range("PRIORITY", "", args.value()?, 0..=PRIORITY_MAX.into())?;
            job.priority = u8::try_from(number).unwrap_or(PRIORITY_MAX);
        }
        "ID" => job.message.deduplication = Some(args.parse()?),
        "GROUP" => job.message.group = Some(args.parse()?),
        "HEADER" => job.message.headers.extend([args.parse::<Bytes>()?, args.parse()?]),
        _ => return Err(SYNTAX),
    }
    Ok(())
}
