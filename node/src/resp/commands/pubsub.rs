//! PUBSUB, the setting for keyspace events, and PUBLISH in transactions. The connection executes the rest of the family.

use bytes::Bytes;
use flin_data::operation::Write;
use flin_groups::routing::requests::Requests;
use flin_proto::peer::{BrokerRequest, Publication, SubscriptionKind, SubscriptionQuery};
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_storage::ids::FeatureLevel;

use super::{Plan, Procedure, atomic};
use crate::pubsub::event_channel::key_in_channel;
use crate::pubsub::event_filter::{self, EventFilter, EventSetting};
use crate::resp::context::Context;
use crate::resp::subscriber::check_name;
use crate::resp::{Mode, errors, monitor};

const INVALID_FILTER: Value = errors::constant(
    "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid event class character. Use 'Ag$lshzxeKEtmdn'.",
);

/// A command for the brokers of all nodes.
pub(in crate::resp) enum BrokerCommand {
    Query(SubscriptionQuery),
    SetEventFilter(EventFilter),
    Monitor,
}

/// Whether these arguments of CONFIG choose keyspace events.
pub(super) fn sets_event_filter(rest: &[Bytes]) -> bool {
    matches!(rest, [set, name, _] if set.eq_ignore_ascii_case(b"set") && name.eq_ignore_ascii_case(event_filter::NAME.as_bytes()))
}

pub(super) fn plan(command: &'static Command, rest: &[Bytes]) -> Result<Plan, Value> {
    let procedure = match (command.name, rest) {
        ("publish" | "spublish", _) => return publication(command, rest).map(publish_after_commit),
        ("pubsub", _) => BrokerCommand::Query(query(command, rest)?),
        ("config", [_, _, letters]) => {
            BrokerCommand::SetEventFilter(EventFilter::parse(letters).ok_or(INVALID_FILTER)?)
        }
        _ => {
            return Ok(atomic(|_| {
                Ok(errors::constant("ERR Command not allowed inside a transaction"))
            }));
        }
    };
    Ok(Plan::Procedure(Procedure::Broker(procedure)))
}

/// The message of PUBLISH or SPUBLISH.
pub(in crate::resp) fn publication(
    command: &Command,
    rest: &[Bytes],
) -> Result<Publication, Value> {
    check_name(SubscriptionKind::Channel, &rest[0])?;
    Ok(Publication {
        channel: rest[0].clone(),
        payload: rest[1].clone(),
        is_sharded: command.name == "spublish",
    })
}

/// The reply is needed before the message leaves, so it counts the subscribers of this node only.
fn publish_after_commit(publication: Publication) -> Plan {
    atomic(move |atomic| {
        let broker = atomic.services.options.broker.clone();
        let count = broker.subscriptions().count(&publication);
        let publications = vec![publication.clone()];
        atomic.after_commit(move || broker.publish(publications));
        Ok(Value::Integer(count.cast_signed()))
    })
}

fn query(command: &Command, rest: &[Bytes]) -> Result<SubscriptionQuery, Value> {
    let name = command.subcommand(&rest[0]).ok_or(errors::SYNTAX)?.name;
    let kind = match name {
        "numpat" => SubscriptionKind::Pattern,
        "shardchannels" | "shardnumsub" => SubscriptionKind::ShardChannel,
        _ => SubscriptionKind::Channel,
    };
    let (pattern, names) = match &rest[1..] {
        names if name.ends_with("numsub") => (None, names.to_vec()),
        [] => (Some(Bytes::from_static(b"*")), Vec::new()),
        [pattern] => {
            check_name(SubscriptionKind::Pattern, pattern)?;
            (Some(pattern.clone()), Vec::new())
        }
        _ => return Err(errors::subcommand_syntax(command, &rest[0])),
    };
    Ok(SubscriptionQuery { kind: kind.into(), pattern, names })
}

impl BrokerCommand {
    pub(super) async fn run<R: Requests>(self, context: &Context<'_, R>) -> Value {
        match self {
            BrokerCommand::Query(query) => run_query(query, context).await,
            BrokerCommand::SetEventFilter(filter) => set_event_filter(filter, context).await,
            BrokerCommand::Monitor => {
                context.services.options.broker.broadcast(monitor::renewal()).await;
                Value::OK
            }
        }
    }
}

async fn run_query<R: Requests>(query: SubscriptionQuery, context: &Context<'_, R>) -> Value {
    let broker = &context.services.options.broker;
    let request = BrokerRequest { query: Some(query.clone()), ..BrokerRequest::default() };
    let response = match context.mode {
        Mode::Proxy => broker.broadcast(request).await,
        // Cluster clients ask every node and add up the replies.
        Mode::Redirect => broker.execute(&request),
    };
    if query.kind() == SubscriptionKind::Pattern {
        return Value::Integer(response.names.len() as i64);
    }
    let is_visible = |channel: &Bytes| {
        context.client.login.is_some_and(|login| {
            let user = login.user();
            user.sees_channel(channel) && key_in_channel(channel).is_none_or(|it| user.sees_key(it))
        })
    };
    if query.pattern.is_some() {
        let names = response.names.into_iter().filter(is_visible);
        return Value::Array(names.map(Value::Bulk).collect());
    }
    let pair = |(name, count): (Bytes, u64)| {
        let count = if is_visible(&name) { count } else { 0 };
        [Value::Bulk(name), Value::Integer(count.cast_signed())]
    };
    Value::Array(query.names.into_iter().zip(response.counts).flat_map(pair).collect())
}

async fn set_event_filter<R: Requests>(filter: EventFilter, context: &Context<'_, R>) -> Value {
    if !context.topology.allows(FeatureLevel::SECOND) {
        return errors::constant(
            "ERR keyspace events need feature level 2: finalize the upgrade first",
        );
    }
    let key = EventSetting::key();
    if let Err(error) =
        context.keyspace.write(&key, Write::set(key.clone(), filter.to_string())).await
    {
        return errors::operation(&error, context.command, None, Mode::Proxy, context.topology);
    }
    let request = BrokerRequest { event_filter: Some(filter.0), ..BrokerRequest::default() };
    context.services.options.broker.broadcast(request).await;
    Value::OK
}
