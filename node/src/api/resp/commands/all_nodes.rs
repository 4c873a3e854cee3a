//! Commands that every node executes for its own clients, and the merging of the nodes' replies.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::arguments::integer;
use flin_commands::{Mode, errors};
use flin_groups::routing::requests::{Requests, Topology};
use flin_proto::peer::{PortReply, PortRequest};
use flin_resp::Value;
use flin_storage::ids::NodeId;

use super::{DeferredReply, client};
use crate::api::resp::Port;

/// The CLIENT subcommands that run on all nodes.
pub(super) const CLIENT_SUBCOMMANDS: [&str; 5] = ["kill", "list", "pause", "unblock", "unpause"];

/// The CLIENT LIST placeholder line for a node that did not reply. Parsers accept it, and it
/// matches no client. The node's name is appended.
const MISSING_LINE: &str = "id=0 addr=0.0.0.0:0 laddr=0.0.0.0:0 name= age=0 idle=0 flags=N db=0 \
    sub=0 psub=0 ssub=0 multi=-1 omem=0 cmd=NULL user= lib-name= lib-ver= resp=2 unordered=0 \
    tot-net-in=0 tot-net-out=0 tot-cmds=0 missing-node=";

/// Lets `port` execute requests from other nodes for as long as it is open.
pub(in crate::api::resp) fn serve_peers(port: &Arc<Port>) {
    let weak = Arc::downgrade(port);
    let handler = move |request: &PortRequest| execute(&*weak.upgrade()?, request).ok();
    port.options.broker.port_handler.get_or_init(|| Box::new(handler));
}

/// Returns the merged reply for the connection `client_id`. `rest` contains the subcommand and its
/// arguments, whose count has already been checked.
pub(super) fn reply(port: Arc<Port>, client_id: u64, rest: &[Bytes]) -> DeferredReply {
    let subcommand = String::from_utf8_lossy(&rest[0]).to_ascii_lowercase();
    let request = PortRequest { subcommand, arguments: rest[1..].to_vec(), client_id };
    Box::pin(async move {
        let (mut replies, mut missing) = match execute(&port, &request) {
            Ok(own) => (vec![own], Vec::new()),
            Err(error) => return error,
        };

        // Cluster clients send CLIENT and CONFIG to every node themselves.
        let is_local = port.options.mode == Mode::Redirect && request.subcommand != "idletime";
        if !is_local && !has_found_targets(&request, &replies) {
            for (node, reply) in port.options.broker.ask_ports(request.clone()).await {
                match reply {
                    Some(reply) => replies.push(reply),
                    None => missing.push(name_of(&port.services.router().topology(), node)),
                }
            }
        }

        merge(&request, replies, &missing)
    })
}

pub(super) fn name_of(topology: &Topology, node: NodeId) -> String {
    let member = topology.cluster.as_ref().and_then(|cluster| cluster.members.get(&node));
    member.map_or_else(|| node.to_string(), |member| member.name.clone())
}

fn execute(port: &Port, request: &PortRequest) -> Result<PortReply, Value> {
    let mut reply = PortReply::default();
    let pause = &port.options.stats.pause;
    match (request.subcommand.as_str(), &request.arguments[..]) {
        ("idletime", [key]) => reply.number = port.services.idle_seconds(key).into(),
        ("kill", [address]) => {
            reply.number = client::kill(port, 0, &["addr".into(), address.clone()])?
        }
        ("kill", filter @ [_, ..]) => reply.number = client::kill(port, request.client_id, filter)?,
        ("kill-function", []) => reply.number = port.services.scripting().kill(true).into(),
        ("kill-script", []) => reply.number = port.services.scripting().kill(false).into(),
        ("slow-function", []) => {
            let (time, words) = port.services.scripting().slow_function().unwrap_or_default();
            reply.number = time.as_millis() as u64;
            reply.words = words;
        }
        ("slow-threshold", [us]) => port.options.stats.slow_log.set_threshold_us(integer(us)?),
        ("list", filter) => reply.text = client::list(port, filter)?,
        ("pause", [ms, mode @ ..]) => client::pause(pause, ms, mode)?,
        ("unblock", [id, reason @ ..]) => reply.number = client::unblock(port, id, reason)?.into(),
        ("unpause", []) => pause.end(),
        _ => return Err(errors::SYNTAX),
    }
    Ok(reply)
}

/// Returns whether no further nodes need to be asked: either the request targets a single
/// connection and a node has acted on it, or all connections to be listed have been found.
fn has_found_targets(request: &PortRequest, replies: &[PortReply]) -> bool {
    let is_unique =
        |name: &Bytes| name.eq_ignore_ascii_case(b"id") || name.eq_ignore_ascii_case(b"addr");
    let targets_one_client = match (request.subcommand.as_str(), &request.arguments[..]) {
        ("list", [by, ids @ ..]) if is_unique(by) => {
            return replies.iter().flat_map(|reply| reply.text.lines()).count() == ids.len();
        }
        ("unblock", _) | ("kill", [_]) => true,
        ("kill", filter) => filter.iter().step_by(2).any(is_unique),
        _ => false,
    };
    targets_one_client && replies.iter().any(|reply| reply.number > 0)
}

fn merge(request: &PortRequest, replies: Vec<PortReply>, missing: &[String]) -> Value {
    let missing = if has_found_targets(request, &replies) { &[] } else { missing };
    let numbers = || replies.iter().map(|reply| reply.number.cast_signed());
    match (request.subcommand.as_str(), request.arguments.len()) {
        ("list", _) => {
            let missing = missing.iter().map(|name| format!("{MISSING_LINE}{name}\n"));
            let text: String = replies.into_iter().map(|reply| reply.text).chain(missing).collect();
            Value::Verbatim(text.into())
        }
        ("kill-function" | "kill-script", _) if numbers().any(|count| count > 0) => Value::OK,
        ("kill-function" | "kill-script", _) => {
            errors::static_error("NOTBUSY No scripts in execution right now.")
        }
        ("slow-function", _) => {
            let oldest = replies.into_iter().max_by_key(|reply| reply.number).unwrap_or_default();
            let duration_ms = Value::Integer(oldest.number.cast_signed());
            let words = oldest.words.into_iter().map(Value::Bulk);
            Value::Array([duration_ms].into_iter().chain(words).collect())
        }
        _ if !missing.is_empty() => Value::error(format!(
            "ERR no answer from node {}; the other nodes have executed the command",
            missing.join(", ")
        )),
        ("idletime", _) => Value::Integer(numbers().min().unwrap_or(0)),
        ("kill", 1) if numbers().all(|count| count == 0) => {
            errors::static_error("ERR No such client")
        }
        ("kill", 2..) | ("unblock", _) => Value::Integer(numbers().sum()),
        _ => Value::OK,
    }
}
