//! Dispatches the commands that need no partition, because they act on the connection, the node or
//! the topology.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::redis::databases;
use flin_commands::{Command, errors};
use flin_groups::routing::requests::{Requests, Topology};
use flin_resp::Value;

use super::{
    DeferredReply, acl, all_nodes, client, cluster, config, diagnostics, pubsub, server, table,
};
use crate::api::auth::Login;
use crate::api::resp::Port;
use crate::api::resp::session::Session;

/// Where and when a command's reply is produced.
pub(in crate::api::resp) enum Reply {
    /// This node replies immediately.
    Now(Value),
    /// This node replies after querying other nodes.
    Later(DeferredReply),
    /// The leaders of the command's partitions produce the reply.
    FromLeaders,
}

/// Executes a command if it needs no partition. The argument count has been checked for the
/// command, but not for its subcommands.
///
/// # Errors
/// Returns the reply to an invalid request or to `HELP`.
pub(in crate::api::resp) fn reply(
    port: &Arc<Port>,
    session: &mut Session,
    topology: &Arc<Topology>,
    command: &'static Command,
    arguments: &[Bytes],
) -> Result<Reply, Value> {
    let options = &port.options;
    let rest = &arguments[1..];
    let subcommand = || subcommand(command, rest);
    Ok(Reply::Now(match command.name {
        "acl" => match subcommand()? {
            "deluser" | "setuser" => {
                let login = login(session)?.clone();
                return acl::edit(login, options.mode, topology.clone(), rest).map(Reply::Later);
            }
            name => acl::answer(login(session)?, name, &rest[1..])?,
        },
        "asking" => errors::static_error("ERR ASKING is not needed: this server never answers ASK"),
        "auth" => session.auth(rest, options),
        "bgsave" => server::background_save(rest),
        "client" => match subcommand()? {
            name if all_nodes::CLIENT_SUBCOMMANDS.contains(&name) => {
                return Ok(Reply::Later(all_nodes::reply(port.clone(), session.info.id, rest)));
            }
            name => client::answer(port, session, name, &rest[1..])?,
        },
        "cluster" => cluster::answer(port, topology, session, subcommand()?, rest),
        "command" if rest.is_empty() => table::all(),
        "command" => table::answer(subcommand()?, rest),
        "config" => match subcommand()? {
            "get" => config::get(options, &rest[1..]),
            name => return config::change(port, topology, command, name, &rest[1..]),
        },
        "discard" => session.transaction.discard(),
        "echo" => Value::Bulk(rest[0].clone()),
        "flin.hotkeys" => diagnostics::hot_keys(options, login(session)?.user(), rest)?,
        "function" | "script" if subcommand()? == "kill" => {
            let request = [format!("kill-{}", command.name).into()];
            return Ok(Reply::Later(all_nodes::reply(port.clone(), 0, &request)));
        }
        "hello" => session.hello(rest, options, server::is_master(port)),
        "info" => server::info(port, topology, rest),
        "lastsave" => server::last_save(options),
        "latency" => diagnostics::latency(options, subcommand()?, &rest[1..]),
        "json.debug" | "memory" | "object" | "xgroup" | "xinfo" => {
            return subcommand().map(|_| Reply::FromLeaders);
        }
        "module" => subcommand().map(|_| server::modules())?,
        "multi" => session.transaction.begin(),
        "ping" => match rest {
            [] => Value::Simple("PONG".into()),
            [message] => Value::Bulk(message.clone()),
            _ => errors::wrong_arity(command, None),
        },
        "pubsub" => {
            subcommand()?;
            return pubsub::query(options, login(session)?.clone(), command, rest)
                .map(Reply::Later);
        }
        "quit" | "save" => Value::OK,
        "readonly" | "readwrite" => {
            session.stale_reads.is_allowed = command.name == "readonly";
            Value::OK
        }
        "reset" => session.reset(options),
        "role" => server::role(port),
        "select" => databases::select(&mut session.database, &rest[0], options.mode),
        "slowlog" => {
            let name = subcommand()?;
            diagnostics::slow_log(&options.stats.slow_log, login(session)?.user(), name, &rest[1..])
        }
        "time" => flin_commands::reply::time(port.services.clock().now_us()),
        "unwatch" => session.transaction.unwatch(),
        "wait" | "waitaof" => server::wait(topology, rest),
        "watch" if session.transaction.is_open() => {
            errors::static_error("ERR WATCH inside MULTI is not allowed")
        }
        _ => return Ok(Reply::FromLeaders),
    }))
}

/// Returns the reply to a command that a running transaction delegates to the node. These commands
/// have no side effects, so they are safe to retry.
pub(in crate::api::resp) fn reply_in_transaction(
    port: &Arc<Port>,
    login: &Login,
    command: &'static Command,
    rest: &[Bytes],
) -> Option<DeferredReply> {
    let ready = |reply| -> DeferredReply { Box::pin(std::future::ready(reply)) };
    Some(match command.name {
        "info" => ready(match server::info(port, &port.services.router().topology(), rest) {
            Value::Verbatim(other) if server::is_wanted("Keyspace", rest) => {
                flin_dispatch::info_without_key_counts(&other)
            }
            reply => reply,
        }),
        "function" | "object" => all_nodes::reply(port.clone(), 0, rest),
        "pubsub" => subcommand(command, rest)
            .and_then(|_| pubsub::query(&port.options, login.clone(), command, rest))
            .unwrap_or_else(ready),
        _ => return None,
    })
}

fn login(session: &Session) -> Result<&Login, Value> {
    session.login.as_ref().ok_or(errors::NOAUTH)
}

/// Returns the name of the subcommand at the start of `rest`. If the subcommand is unknown, has the
/// wrong number of arguments or is `HELP`, returns the reply as an error instead.
fn subcommand(container: &'static Command, rest: &[Bytes]) -> Result<&'static str, Value> {
    let Some(command) = container.subcommand(&rest[0]) else {
        return Err(errors::unknown_subcommand(container, &rest[0]));
    };
    if !command.accepts(rest.len() + 1) {
        return Err(errors::wrong_arity(command, Some(container)));
    }
    if command.name == "help" { Err(help(container)) } else { Ok(command.name) }
}

fn help(container: &Command) -> Value {
    let name = container.name.to_uppercase();
    let mut lines = vec![format!("{name} <subcommand> [<arg> ...]. Subcommands are:")];
    for command in container.subcommands {
        let name = format!("{} {}", command.name.to_uppercase(), command.syntax);
        lines.extend([name.trim_end().to_owned(), format!("    {}", command.summary)]);
    }
    Value::Array(lines.into_iter().map(|line| Value::Simple(line.into())).collect())
}
