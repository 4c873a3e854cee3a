//! Decides how each request is handled: it is rejected, queued for EXEC, answered immediately or
//! added to the pipeline.

use std::mem;

use bytes::Bytes;
use flin_commands::errors::{self, NOAUTH};
use flin_commands::{Call, Command, CommandCategory, Exec, Flag, Step};
use flin_dispatch::Executed;
use flin_dispatch::client_memory::MemoryReservation;
use flin_dispatch::pipeline::Pipeline;
use flin_resp::Value;

use super::postponed::Request;
use super::{Connection, Flow};
use crate::api::auth::{DEFAULT_USER, Login};
use crate::api::resp::clients::Blocking;
use crate::api::resp::commands::local::{self, Reply};
use crate::api::resp::commands::{DeferredReply, server};
use crate::api::resp::diagnostics::observer::Observer;
use crate::api::resp::role::pubsub_rejection;
use crate::api::resp::session::{ReplyMode, is_unordered};
use crate::api::resp::transaction::QueuedRequests;

impl Connection<'_> {
    /// Adds one request to the pipeline, or answers it immediately. `request` is left unchanged if
    /// it has to be processed [alone](Flow::Barrier).
    pub(super) fn take(&mut self, pipeline: &mut Pipeline, request: &mut Request) -> Flow {
        let arguments = &mut request.arguments;
        let name = &arguments[0];
        // Drop HTTP requests. Otherwise a browser that is tricked into posting to this port would
        // execute the commands in the request body.
        if name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:") {
            tracing::warn!(
                peer = %self.session.info.peer,
                "closed a connection that sent an HTTP request to a RESP port"
            );
            return Flow::Drop;
        }

        let position = Command::position(name);
        let command = position.map(|index| &Command::all()[index]);
        if self.port.options.stats.pause.is_set()
            && command.is_some_and(|known| self.is_delayed_by_pause(known, arguments))
        {
            self.is_paused = true;
            return Flow::Barrier;
        }

        let flags = command.map_or(&[][..], |command| command.flags);
        let is_queued = self.session.transaction.is_open()
            && command.is_none_or(|command| !command.has(Flag::NoMulti));

        // A request behind an attempt may be submitted again, so it must not affect the session.
        let follows_attempt = pipeline.first_attempt().is_some();
        if follows_attempt && !command.is_some_and(|known| only_uses_keys(known, arguments)) {
            return Flow::Barrier;
        }

        if !is_queued && command.is_some_and(|known| self.needs_versions(pipeline, known)) {
            return Flow::Barrier;
        }

        // Earlier requests must run with the permissions and the ordering that applied when they
        // were sent.
        if !pipeline.is_empty() && command.is_some_and(|known| starts_pipeline(known, arguments)) {
            return Flow::Barrier;
        }
        pipeline.is_unordered = is_unordered(self.session.unordered, self.session.login.as_ref());

        self.session.info.requested(position);
        let protocol = self.session.protocol;
        let rejection = match command {
            _ if !self.session.admits(flags) => Some(NOAUTH),
            None => {
                self.port.options.stats.unknown_commands.inc();
                self.session.transaction.abort();
                pipeline.push_reply(None, protocol, errors::unknown_command(arguments));
                return Flow::Continue;
            }
            Some(command) if !command.accepts(arguments.len()) => {
                Some(errors::wrong_arity(command, None))
            }
            Some(command) if is_queued && !is_allowed_in_transaction(command, arguments) => {
                Some(errors::not_in_transaction(command.name))
            }
            Some(command) if !command.has(Flag::Loading) => {
                let serving = &pipeline.topology().serving;
                serving.as_ref().err().map(|why| Value::error(format!("LOADING {why}")))
            }
            Some(_) => None,
        };
        let rejection = rejection
            .or_else(|| self.session.authorize(command?, arguments).err())
            .or_else(|| pubsub_rejection(self.port, command?))
            .or_else(|| self.check_shard(pipeline.topology(), command?, arguments));
        if let Some(rejection) = rejection {
            if follows_attempt {
                self.postponed.keep_attempted(mem::take(arguments));
            }
            self.session.transaction.abort();
            pipeline.push_reply(position, protocol, rejection);
            return Flow::Continue;
        }

        let command = command.expect("unknown commands were rejected above");
        if is_queued {
            let reply = self.session.transaction.queue(arguments);
            self.session.update_labels();
            pipeline.push_reply(position, protocol, reply);
            return Flow::Continue;
        }

        if let Some(flow) = self.handle_if_local(pipeline, position, command, arguments) {
            if flow != Flow::Barrier {
                self.feed_monitors(command, arguments);
                self.observe_local(command, arguments);
            }
            return flow;
        }
        self.add_call(pipeline, position, command, request)
    }

    /// Counts a command that this node answers itself. Such commands are not timed. `EXEC` is
    /// counted when it has run.
    fn observe_local(&self, command: &'static Command, arguments: &[Bytes]) {
        if command.name != "exec" {
            let user = self.session.login.as_ref().map_or(DEFAULT_USER, Login::name);
            let observer =
                Observer { options: &self.port.options, client: &self.session.info, user };
            observer.observe(Executed::Command(command, self.session.database, arguments), 0);
        }
    }

    /// Adds an authorized command on keys to the pipeline.
    fn add_call(
        &mut self,
        pipeline: &mut Pipeline,
        position: Option<usize>,
        command: &'static Command,
        request: &mut Request,
    ) -> Flow {
        let session = &mut self.session;
        let call = Call::new(command, session.database, mem::take(&mut request.arguments));
        pipeline.makes_attempts = session.tracking.is_none() && session.reply_mode == ReplyMode::On;

        // A command that waits starts a new pipeline so that it does not delay the replies to
        // earlier requests.
        let would_wait = pipeline.would_wait(&call);
        if would_wait {
            if !pipeline.is_empty() {
                request.arguments = call.arguments;
                return Flow::Barrier;
            }
            self.may_block = true;
            session.blocking_request = call.arguments.clone();
            session.info.blocking.send_replace(Blocking::Waiting);
        }

        if !request.is_repeated {
            self.feed_monitors(command, &call.arguments);
        }

        let read_mode = self.note_request(command, &call.arguments, pipeline.topology());
        let may_be_attempt = command.has(Flag::Blocking) && !would_wait;
        let may_repeat = may_be_attempt || pipeline.first_attempt().is_some();
        let copy = may_repeat.then(|| call.arguments.clone());
        pipeline.push_call(position, self.session.protocol, call, read_mode);
        if let Some(arguments) = copy
            && pipeline.first_attempt().is_some()
        {
            self.postponed.keep_attempted(arguments);
        }
        Flow::Continue
    }

    /// Returns whether `command` has to wait for the versions that the pipeline's `WATCH` commands
    /// read.
    fn needs_versions(&self, pipeline: &mut Pipeline, command: &Command) -> bool {
        pipeline.has_watches()
            && match command.name {
                "exec" if self.session.transaction.is_open() => {
                    !pipeline.skip_watches_before_exec()
                }
                name => matches!(name, "discard" | "unwatch"),
            }
    }

    /// Processes an authorized request if this node handles it locally, such as `PING` or `EXEC`.
    /// Returns `None` for a command on keys, which the partition's leader executes.
    fn handle_if_local(
        &mut self,
        pipeline: &mut Pipeline,
        position: Option<usize>,
        command: &'static Command,
        arguments: &[Bytes],
    ) -> Option<Flow> {
        let protocol = self.session.protocol;
        let rest = &arguments[1..];
        if let Some(flow) = self.handle_pubsub(pipeline, position, command, rest) {
            return Some(flow);
        }

        if command.name == "monitor" {
            self.start_monitor(pipeline, position);
            return Some(Flow::Continue);
        }

        if command.name == "exec" {
            match self.session.take_transaction() {
                Err(error) => pipeline.push_reply(position, protocol, error),
                Ok(queued) => self.execute(pipeline, position, queued),
            }
            self.session.update_labels();
            return Some(Flow::Continue);
        }

        let topology = pipeline.topology();
        let reply = local::reply(self.port, &mut self.session, topology, command, arguments);
        match reply.unwrap_or_else(Reply::Now) {
            Reply::Now(Value::Verbatim(sections))
                if command.name == "info" && server::is_wanted("Keyspace", rest) =>
            {
                pipeline.push_info(position, command, protocol, sections);
            }
            Reply::Now(value) => {
                self.session.update_labels();
                pipeline.push_reply(position, self.session.protocol, value);
            }
            Reply::Later(reply) => pipeline.push_future(position, protocol, reply),
            Reply::FromLeaders => return None,
        }
        Some(if command.name == "quit" { Flow::Close } else { Flow::Continue })
    }

    /// Appends the requests queued since MULTI to the pipeline.
    fn execute(
        &mut self,
        pipeline: &mut Pipeline,
        position: Option<usize>,
        queued: QueuedRequests,
    ) {
        let QueuedRequests { requests, watched } = queued;
        let mut steps = Vec::with_capacity(requests.len());
        for arguments in requests {
            let Some(command) = Command::find(&arguments[0]) else { continue };
            // A transaction always runs on the leader, so it does not matter whether a follower may
            // execute the request. The call is still needed to record the request's writes.
            self.note_request(command, &arguments, pipeline.topology());
            self.feed_monitors(command, &arguments);

            let session = &mut self.session;
            let topology = pipeline.topology();
            let step = match local::reply(self.port, session, topology, command, &arguments) {
                Ok(Reply::Now(reply)) | Err(reply) => Step::Known(reply),
                Ok(Reply::Later(reply)) => {
                    self.after_exec.push((steps.len(), reply));
                    Step::Known(Value::Null)
                }
                Ok(Reply::FromLeaders) => {
                    Step::Call(Call::new(command, session.database, arguments))
                }
            };
            steps.push(step);
        }

        pipeline.push_exec(position, self.session.protocol, Exec { steps, watched });
    }
}

/// Returns whether a request names keys, and has no effect on this node or on its connection.
fn only_uses_keys(command: &Command, arguments: &[Bytes]) -> bool {
    !matches!(command.category, CommandCategory::PubSub | CommandCategory::Transactions)
        && command.accepts(arguments.len())
        && command.subcommands.is_empty()
        && command.keys(arguments).next().is_some()
}

/// Returns whether a request may change the user or the ordering, which apply to a whole pipeline.
fn starts_pipeline(command: &Command, arguments: &[Bytes]) -> bool {
    match command.name {
        "auth" | "hello" | "reset" => true,
        "client" => arguments.get(1).is_some_and(|name| name.eq_ignore_ascii_case(b"unordered")),
        _ => false,
    }
}

/// Returns whether a request can take effect atomically with other requests. A request that cannot
/// aborts its transaction before anything has run.
fn is_allowed_in_transaction(command: &Command, arguments: &[Bytes]) -> bool {
    let innermost = command.innermost(arguments).map(|subcommand| subcommand.name);
    match command.name {
        "acl" => !matches!(innermost, Some("setuser" | "deluser")),
        "client" => innermost != Some("unordered"),
        "export" | "monitor" => false,
        name => !name.ends_with("subscribe"),
    }
}

/// Runs `commands` on all nodes if their transaction has committed, and inserts their replies into
/// the EXEC reply.
pub(super) async fn finish_exec(
    commands: Vec<(usize, DeferredReply)>,
    reply: &mut Value,
    reservation: &MemoryReservation,
) {
    let Value::Array(replies) = reply else { return };
    for (index, command) in commands {
        let reply = command.await;
        let is_listing = matches!(reply, Value::Verbatim(_) | Value::Array(_));
        replies[index] =
            match reservation.try_resize(reservation.bytes() + reply.memory_bytes() as u64) {
                Err(error) if is_listing => flin_dispatch::errors::exhausted(error),
                _ => reply,
            };
    }
}
