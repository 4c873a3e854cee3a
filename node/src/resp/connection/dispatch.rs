//! Decides what becomes of a request: it is refused, queued for EXEC, answered at once, or added to
//! the pipeline.

use std::mem;

use bytes::Bytes;
use flin_commands::errors::{self, NOAUTH};
use flin_commands::{Call, Command, Exec, Flag, Step};
use flin_dispatch::client_memory::MemoryReservation;
use flin_dispatch::pipeline::Pipeline;
use flin_resp::Value;

use super::{Connection, Flow};
use crate::resp::clients::Blocking;
use crate::resp::commands::local::{self, Reply};
use crate::resp::commands::{LaterReply, server};
use crate::resp::transaction::QueuedRequests;

impl Connection<'_> {
    /// Takes one request into the pipeline, or answers it on the spot. Its `arguments` are left as
    /// they are if it has to be taken [alone](Flow::Alone).
    pub(super) fn take(&mut self, pipeline: &mut Pipeline, arguments: &mut Vec<Bytes>) -> Flow {
        let name = &arguments[0];
        // A browser made to post to this port would be executing commands from the body.
        if name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:") {
            tracing::warn!(
                peer = %self.session.info.peer,
                "an HTTP request on a RESP port; closed"
            );
            return Flow::Drop;
        }
        let position = Command::position(name);
        let command = position.map(|at| &Command::all()[at]);
        if self.port.options.stats.pause.is_set()
            && command.is_some_and(|it| self.is_held_back(it, arguments))
        {
            self.is_paused = true;
            return Flow::Alone;
        }
        let flags = command.map_or(&[][..], |command| command.flags);
        let is_queued = self.session.transaction.is_open()
            && command.is_none_or(|command| !command.has(Flag::NoMulti));
        if flags.contains(&Flag::Blocking) && !is_queued {
            if !pipeline.is_empty() {
                return Flow::Alone;
            }
            self.may_block = true;
            self.session.info.blocking.send_replace(Blocking::Waiting);
        }
        if !is_queued && command.is_some_and(|it| pipeline.would_overtake(it)) {
            return Flow::Alone;
        }
        // What came before runs with the rights of the user that sent it.
        if !pipeline.is_empty()
            && command.is_some_and(|it| matches!(it.name, "auth" | "hello" | "reset"))
        {
            return Flow::Alone;
        }
        self.session.info.requested(position);
        let protocol = self.session.protocol;
        let refusal = match command {
            _ if !self.session.admits(flags) => Some(NOAUTH),
            None => {
                self.port.options.stats.unknown_commands.inc();
                self.session.transaction.abort();
                pipeline.push_reply(None, protocol, errors::unknown_command(arguments));
                return Flow::Go;
            }
            Some(command) if !command.accepts(arguments.len()) => {
                Some(errors::wrong_arity(command, None))
            }
            Some(command) if is_queued && !fits_transaction(command, arguments) => {
                Some(errors::not_in_transaction(command.name))
            }
            Some(command) if !command.has(Flag::Loading) => {
                let serving = &pipeline.topology().serving;
                serving.as_ref().err().map(|why| Value::error(format!("LOADING {why}")))
            }
            Some(_) => None,
        };
        if let Some(refusal) = refusal.or_else(|| self.session.authorize(command?, arguments).err())
        {
            self.session.transaction.abort();
            pipeline.push_reply(position, protocol, refusal);
            return Flow::Go;
        }
        let command = command.expect("an unknown command was refused above");
        self.sampler.request(&self.port.options, self.session.database, command, arguments);
        if is_queued {
            let answer = self.session.transaction.queue(arguments);
            self.session.update_labels();
            pipeline.push_reply(position, protocol, answer);
            return Flow::Go;
        }

        let flow = self.take_if_local(pipeline, position, command, arguments);
        if flow != Some(Flow::Alone) {
            self.feed_monitors(command, arguments);
        }
        if let Some(flow) = flow {
            return flow;
        }

        let stale_reads = self.note_request(command, arguments, pipeline.topology());
        let call = Call::new(command, self.session.database, mem::take(arguments));
        pipeline.push_call(position, protocol, call, stale_reads);
        Flow::Go
    }

    /// Takes an allowed request that this node handles itself, such as `PING` or `EXEC`. Returns
    /// `None` for a command on keys, which its leader answers.
    fn take_if_local(
        &mut self,
        pipeline: &mut Pipeline,
        position: Option<usize>,
        command: &'static Command,
        arguments: &[Bytes],
    ) -> Option<Flow> {
        let protocol = self.session.protocol;
        let rest = &arguments[1..];
        if let Some(flow) = self.take_pubsub(pipeline, position, command, rest) {
            return Some(flow);
        }
        if command.name == "monitor" {
            self.start_monitor(pipeline, position);
            return Some(Flow::Go);
        }
        if command.name == "exec" {
            match self.session.take_transaction() {
                Err(error) => pipeline.push_reply(position, protocol, error),
                Ok(queued) => self.execute(pipeline, position, queued),
            }
            self.session.update_labels();
            return Some(Flow::Go);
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
        Some(if command.name == "quit" { Flow::Close } else { Flow::Go })
    }

    /// Appends the requests since MULTI to the pipeline.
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
            // A transaction is executed by the leader, but it may write.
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

/// Whether a request can take effect together with others. Any other one aborts its transaction
/// before anything has run.
fn fits_transaction(command: &Command, arguments: &[Bytes]) -> bool {
    let innermost = command.innermost(arguments).map(|it| it.name);
    match command.name {
        "acl" => !matches!(innermost, Some("setuser" | "deluser")),
        "export" | "monitor" => false,
        name => !name.ends_with("subscribe"),
    }
}

/// Runs the `commands` on all nodes if their transaction has committed, and puts their replies into
/// that of EXEC.
pub(super) async fn finish_exec(
    commands: Vec<(usize, LaterReply)>,
    reply: &mut Value,
    reservation: &MemoryReservation,
) {
    let Value::Array(replies) = reply else { return };
    for (place, command) in commands {
        let reply = command.await;
        let is_listing = matches!(reply, Value::Verbatim(_) | Value::Array(_));
        replies[place] =
            match reservation.try_resize(reservation.bytes() + reply.approximate_bytes() as u64) {
                Err(error) if is_listing => flin_dispatch::errors::exhausted(error),
                _ => reply,
            };
    }
}
