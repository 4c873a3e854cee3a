//! Runs a pipeline: its parts, and then the procedure at its end.

use std::mem;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_data::operation::{Read, Reply};
use flin_data::slot::slot_of;
use flin_groups::routing::requests::Route;
use flin_resp::commands::Command;
use flin_resp::{Protocol, Value};
use futures::future::try_join_all;

use super::{Ending, PendingReply, Pipeline};
use crate::client_memory::MemoryReservation;
use crate::context::Context;
use crate::keyspace::Keyspace;
use crate::part::{Answer, Part};
use crate::transaction::submission::{Origin, Submission};
use crate::usage::Lookups;
use crate::{Client, Mode, errors};

/// A reply that can be sent.
pub struct FinishedReply {
    /// The position that its request was appended with.
    pub command: Option<usize>,
    /// The versions of keys that the connection watches from now on.
    pub watched: Vec<(Bytes, u64)>,
    protocol: Protocol,
    answer: Answer,
}

impl Pipeline {
    /// Executes everything and returns the replies in the order of the requests. `reservation` grows with them.
    pub async fn run(
        mut self,
        reservation: &MemoryReservation,
        client: &dyn Client,
    ) -> impl Iterator<Item = FinishedReply> + use<> {
        if !self.requests.is_empty() {
            let origin = Origin::Client(client.caller());
            let submission = Arc::new(Submission::new(self.services.clone(), origin, self.mode));
            let part = Part::new(submission, self.topology.clone(), mem::take(&mut self.requests));
            for finished in part.run_all(reservation).await {
                self.replies[finished.place].answer = finished.answer;
            }
        }

        let (last, mut watched) = (self.len().saturating_sub(1), Vec::new());
        if let Some(ending) = self.ending.take() {
            // Boxed, so that the usual pipeline does not pay for its size.
            let value = Box::pin(self.run_ending(*ending, client, &mut watched)).await;
            // Its effects are there, so the reply is sent whatever the memory.
            reservation.resize(reservation.bytes() + value.approximate_bytes() as u64);
            self.replies[last].answer = Answer::Value(value);
        }

        self.replies.into_iter().enumerate().map(move |(place, reply)| {
            let PendingReply { command, protocol, answer } = reply;
            let watched = if place == last { mem::take(&mut watched) } else { Vec::new() };
            FinishedReply { command, watched, protocol, answer }
        })
    }

    async fn run_ending(
        &mut self,
        ending: Ending,
        client: &dyn Client,
        watched: &mut Vec<(Bytes, u64)>,
    ) -> Value {
        let (mode, topology, services) = (self.mode, &self.topology, &self.services);
        let context = |command, stale_reads| {
            let keyspace = Keyspace::new(services);
            Context { command, keyspace, client, mode, stale_reads, topology, services }
        };

        match ending {
            Ending::Future(reply) => reply.await,
            Ending::Watch { command, keys } => watch(context(command, false), keys, watched).await,
            Ending::Procedure { command, stale_reads, procedure } => {
                let value = procedure.run(context(command, stale_reads)).await;
                count_lookups(services, command, &value);
                value
            }
        }
    }
}

fn count_lookups(services: &crate::Services, command: &Command, reply: &Value) {
    let mut lookups = Lookups::default();
    lookups.count(command, reply);
    services.usage.add(lookups);
}

/// `WATCH key [key ...]`, which adds the versions of the keys to `watched`.
async fn watch(context: Context<'_>, keys: Vec<Bytes>, watched: &mut Vec<(Bytes, u64)>) -> Value {
    let Context { command, mode, topology, keyspace, .. } = context;
    let route = if mode == Mode::Redirect { Route::LOCAL } else { Route::LEADER };
    let keyspace = Keyspace { route, ..keyspace };
    let marks = keys.iter().map(|key| keyspace.read(Read::Mark { key: key.clone() }));
    let marks = match try_join_all(marks).await {
        Ok(marks) => marks,
        Err(error) => {
            return errors::operation(&error, command, Some(slot_of(&keys[0])), mode, topology);
        }
    };

    for (key, mark) in keys.into_iter().zip(marks) {
        let Reply::Int(version) = mark else { return errors::constant("ERR a key has no version") };
        watched.push((key, version.cast_unsigned()));
    }
    Value::OK
}

impl FinishedReply {
    /// The reply, unless another node has encoded it.
    #[inline]
    pub fn value(&mut self) -> Option<&mut Value> {
        if let Answer::Value(value) = &mut self.answer { Some(value) } else { None }
    }

    /// Its text, if it is an error.
    #[inline]
    pub fn error(&self) -> Option<&[u8]> {
        match &self.answer {
            Answer::Encoded(bytes) => bytes.strip_prefix(b"-"),
            Answer::Value(Value::Error(text)) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Appends it to `out`, in the protocol of its request.
    pub fn encode(&self, out: &mut BytesMut) {
        self.answer.encode(self.protocol, out);
    }
}
