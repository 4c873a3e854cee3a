//! The PUBSUB command and the keyspace events setting. Both involve the brokers of all nodes.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::redis::pubsub::check_name;
use flin_commands::{Command, Mode, errors};
use flin_data::operation::Write;
use flin_dispatch::keyspace::Keyspace;
use flin_groups::routing::requests::Topology;
use flin_proto::peer::{BrokerRequest, SubscriptionKind, SubscriptionQuery};
use flin_resp::Value;

use super::DeferredReply;
use crate::api::auth::Login;
use crate::api::pubsub::Broker;
use crate::api::pubsub::event_channel::key_in_channel;
use crate::api::pubsub::event_filter::{EventFilter, EventSetting};
use crate::api::resp::{Port, RespOptions};

const INVALID_FILTER: Value = errors::static_error(
    "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid event \
     class character. Use 'Ag$lshzxeKEtmdn'.",
);

/// Executes `PUBSUB`.
pub(super) fn query(
    options: &RespOptions,
    login: Login,
    command: &Command,
    rest: &[Bytes],
) -> Result<DeferredReply, Value> {
    let query = parse_query(command, rest)?;
    let broker = options.broker.clone();
    let mode = options.mode;
    Ok(Box::pin(async move { run_query(query, &broker, mode, &login).await }))
}

fn parse_query(command: &Command, rest: &[Bytes]) -> Result<SubscriptionQuery, Value> {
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
        _ => return Err(errors::subcommand_syntax(command.name, &rest[0])),
    };
    Ok(SubscriptionQuery { kind: kind.into(), pattern, names })
}

async fn run_query(query: SubscriptionQuery, broker: &Broker, mode: Mode, login: &Login) -> Value {
    let request = BrokerRequest { query: Some(query.clone()), ..BrokerRequest::default() };
    let response = match mode {
        Mode::Proxy => broker.broadcast(request).await,
        // Cluster clients query every node and add up the replies themselves.
        Mode::Redirect => broker.execute(&request),
    };

    if query.kind() == SubscriptionKind::Pattern {
        return Value::Integer(response.names.len() as i64);
    }

    let is_visible = |channel: &Bytes| {
        let user = login.user();
        user.sees_channel(channel) && key_in_channel(channel).is_none_or(|key| user.sees_key(key))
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

/// Executes `CONFIG SET notify-keyspace-events letters`.
pub(super) fn set_event_filter(
    port: &Port,
    topology: Arc<Topology>,
    command: &'static Command,
    letters: &[u8],
) -> Result<DeferredReply, Value> {
    let filter = EventFilter::parse(letters).ok_or(INVALID_FILTER)?;
    topology.cluster.as_ref().ok_or(errors::LOADING)?;

    let services = port.services.clone();
    let broker = port.options.broker.clone();
    Ok(Box::pin(async move {
        let write = Write::set(EventSetting::key(), filter.to_string());
        if let Err(error) = Keyspace::new(&services).write(write).await {
            return error.reply(command, None, Mode::Proxy, &topology);
        }
        let request = BrokerRequest { event_filter: Some(filter.0), ..BrokerRequest::default() };
        broker.broadcast(request).await;
        Value::OK
    }))
}
