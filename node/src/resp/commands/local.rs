//! Commands that need no partition: on the connection, the node and the topology.

use std::sync::Arc;

use bytes::Bytes;
use flin_acl::User;
use flin_commands::redis::databases;
use flin_commands::{Command, errors};
use flin_groups::routing::requests::{Requests, Topology};
use flin_resp::Value;

use super::{
    LaterReply, acl, all_nodes, client, cluster, config, diagnostics, pubsub, server, table,
    tracking,
};
use crate::auth::Login;
use crate::resp::Port;
use crate::resp::session::Session;

/// The reply to a command that needs no partition; `None` for the others. The number of arguments has been
/// checked for the command, not for its subcommands.
pub(in crate::resp) fn reply(
    port: &Port,
    session: &mut Session,
    topology: &Topology,
    command: &'static Command,
    arguments: &[Bytes],
) -> Option<Value> {
    let rest = &arguments[1..];
    Some(match command.name {
        "acl" => match subcommand(command, rest) {
            Ok(Command { name: "deluser" | "setuser", .. }) => return None,
            found => found
                .and_then(|it| {
                    acl::answer(&port.options.auth, session.login.as_ref(), it.name, &rest[1..])
                })
                .unwrap_or_else(|error| error),
        },
        "asking" => errors::constant("ERR ASKING is not needed: this server never answers ASK"),
        "auth" => session.auth(rest, &port.options),
        "bgsave" => server::background_save(rest),
        "client" => match subcommand(command, rest) {
            Ok(Command { name, .. }) if all_nodes::OF_CLIENT.contains(name) => return None,
            Ok(Command { name, .. }) => tracking::answer(port, session, name, &rest[1..])
                .unwrap_or_else(|| client::answer(session, name, rest)),
            Err(reply) => reply,
        },
        "cluster" => sub(command, rest, |name| {
            cluster::answer(topology, port.options.mode, session, name, rest)
        }),
        "command" if rest.is_empty() => table::all(),
        "command" => sub(command, rest, |name| table::answer(name, rest)),
        "config" => match subcommand(command, rest) {
            Ok(Command { name, .. }) => return config::answer(&port.options, name, &rest[1..]),
            Err(reply) => reply,
        },
        "discard" => session.transaction.discard(),
        "echo" => Value::Bulk(rest[0].clone()),
        "flin.hotkeys" => user(session)
            .and_then(|user| diagnostics::hot_keys(&port.options, user, rest))
            .unwrap_or_else(|error| error),
        "function" | "script" => return subcommand(command, rest).err(),
        "hello" => session.hello(rest, &port.options),
        "info" => server::info(port, topology, rest),
        "lastsave" => server::last_save(&port.options),
        "latency" => {
            sub(command, rest, |name| diagnostics::latency(&port.options, name, &rest[1..]))
        }
        "module" => sub(command, rest, |_| Value::Array(Vec::new())),
        "multi" => session.transaction.begin(),
        "ping" => match rest {
            [] => Value::Simple("PONG".into()),
            [message] => Value::Bulk(message.clone()),
            _ => errors::wrong_arity(command, None),
        },
        "quit" => Value::OK,
        "readonly" | "readwrite" => {
            session.stale_reads.allow(command.name == "readonly");
            Value::OK
        }
        "reset" => session.reset(&port.options),
        "role" => server::role(),
        "save" => Value::OK,
        "select" => databases::select(&mut session.database, &rest[0], port.options.mode),
        "slowlog" => sub(command, rest, |name| match user(session) {
            Ok(user) => diagnostics::slow_log(&port.options, user, name, &rest[1..]),
            Err(error) => error,
        }),
        "time" => flin_commands::reply::time(port.services.clock().now()),
        "unwatch" => session.transaction.unwatch(),
        "wait" | "waitaof" => server::wait(topology, rest),
        "watch" if session.transaction.is_open() => {
            errors::constant("ERR WATCH inside MULTI is not allowed")
        }
        "pubsub" | "memory" | "object" | "xgroup" | "xinfo" => {
            return subcommand(command, rest).err();
        }
        _ => return None,
    })
}

/// For a command without a [`reply`]: that of one that needs other nodes, or why it is invalid; `None` if it is about keys.
pub(in crate::resp) fn reply_later(
    port: &Arc<Port>,
    session: &Session,
    topology: &Arc<Topology>,
    command: &'static Command,
    rest: &[Bytes],
) -> Option<Result<LaterReply, Value>> {
    let login = || session.login.clone().ok_or(errors::NOAUTH);
    Some(match command.name {
        "acl" => {
            login().and_then(|login| acl::edit(login, port.options.mode, topology.clone(), rest))
        }
        "client" => Ok(all_nodes::reply(port.clone(), session.info.id, rest)),
        "config" => pubsub::set_event_filter(
            port,
            topology.clone(),
            command,
            config::event_letters(&rest[1..])?,
        ),
        "function" | "script" if rest[0].eq_ignore_ascii_case(b"kill") => {
            Ok(all_nodes::reply(port.clone(), 0, &[format!("kill-{}", command.name).into()]))
        }
        "pubsub" => login().and_then(|login| pubsub::query(&port.options, login, command, rest)),
        _ => return None,
    })
}

/// The reply to a command that a running transaction leaves to the node. It has no effects, so it can be repeated.
pub(in crate::resp) fn reply_in_transaction(
    port: &Arc<Port>,
    login: &Login,
    command: &'static Command,
    rest: &[Bytes],
) -> Option<LaterReply> {
    let ready = |reply| -> LaterReply { Box::pin(std::future::ready(reply)) };
    Some(match command.name {
        "info" => ready(server::info(port, &port.services.router().topology(), rest)),
        "function" | "object" => all_nodes::reply(port.clone(), 0, rest),
        "pubsub" => subcommand(command, rest)
            .and_then(|_| pubsub::query(&port.options, login.clone(), command, rest))
            .unwrap_or_else(ready),
        _ => return None,
    })
}

fn user(session: &Session) -> Result<&User, Value> {
    session.login.as_ref().map(Login::user).ok_or(errors::NOAUTH)
}

/// Finds the subcommand that the first of `rest` names, checks the number of arguments, and answers it.
fn sub(container: &'static Command, rest: &[Bytes], answer: impl FnOnce(&str) -> Value) -> Value {
    match subcommand(container, rest) {
        Ok(command) => answer(command.name),
        Err(answer) => answer,
    }
}

/// The subcommand that the first of `rest` names, if it has the right number of arguments; else, and for `HELP`, the answer.
fn subcommand(container: &'static Command, rest: &[Bytes]) -> Result<&'static Command, Value> {
    let Some(command) = container.subcommand(&rest[0]) else {
        return Err(errors::unknown_subcommand(container, &rest[0]));
    };
    if !command.accepts(rest.len() + 1) {
        return Err(errors::wrong_arity(command, Some(container)));
    }
    if command.name == "help" { Err(help(container)) } else { Ok(command) }
}

fn help(container: &Command) -> Value {
    let mut lines = vec![Value::Simple(
        format!("{} <subcommand> [<arg> ...]. Subcommands are:", container.name.to_uppercase())
            .into(),
    )];
    for command in container.subcommands {
        let name = format!("{} {}", command.name.to_uppercase(), command.syntax);
        lines.push(Value::Simple(name.trim_end().to_owned().into()));
        lines.push(Value::Simple(format!("    {}", command.summary).into()));
    }
    Value::Array(lines)
}
