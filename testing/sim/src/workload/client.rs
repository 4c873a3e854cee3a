//! The client that all workloads but that of keys use, and the signal that stops all workloads.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use flin_data::operation::{EntryId, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_groups::routing::requests::RequestError;

use super::connection::{Connection, Request};
use crate::endpoints::{Endpoint, Endpoints};
use crate::ids::MachineId;
use crate::prng::Prng;
use crate::runtime::{Spawner, Time};

/// The pause before a retry.
const RETRY_US: u64 = 50_000;

/// A client that sends each request through a random node.
pub struct Client {
    /// The simulated time.
    pub time: Time,
    /// The nodes that it can connect to.
    pub endpoints: Endpoints,
    /// Spawns the requests on the nodes.
    pub spawner: Spawner,
    /// Makes the random choices of the workload.
    pub prng: Prng,
    /// How the cluster assigns keys to partitions.
    pub partitioner: Partitioner,
    /// Stops the workload.
    pub activity: Activity,
}

/// Counts the active clients of all workloads, and tells them to stop. Clones share the same state.
#[derive(Clone, Default)]
pub struct Activity {
    active: Rc<Cell<u32>>,
    is_stopped: Rc<Cell<bool>>,
}

/// An active client, until this is dropped.
pub(super) struct ActiveGuard(Rc<Cell<u32>>);

impl Activity {
    /// Tells every client to stop after its current operation.
    pub fn stop(&self) {
        self.is_stopped.set(true);
    }

    /// Whether clients have been told to stop.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

    /// Whether no client is active.
    pub fn is_idle(&self) -> bool {
        self.active.get() == 0
    }

    /// Counts a client as active.
    pub(super) fn start(&self) -> ActiveGuard {
        self.active.set(self.active.get() + 1);
        ActiveGuard(Rc::clone(&self.active))
    }
}

impl Drop for ActiveGuard {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// The outcome of a request.
pub(super) enum Outcome {
    /// It succeeded.
    Ok(Reply),
    /// Nothing is known: it may have taken effect, may do so later, or never.
    Unknown,
    /// It had no effect.
    Failed,
}

impl Client {
    /// One of the running nodes.
    pub(super) fn random_node(&mut self) -> Option<(MachineId, Endpoint)> {
        self.prng.pick(&self.endpoints.all()).cloned()
    }

    /// Sends a request once.
    pub(super) async fn request(&mut self, key: &Bytes, request: Request) -> Outcome {
        let Some((machine_id, endpoint)) = self.random_node() else {
            self.time.sleep(RETRY_US).await;
            return Outcome::Failed;
        };
        let partition = self.partitioner.partition_of(key);
        let time = &self.time;
        let spawner = &self.spawner;
        let connection = Connection { time, spawner, machine_id, endpoint };
        match connection.request(&mut self.prng, partition, request).await {
            Some(Ok(replies)) => replies.into_iter().next().map_or(Outcome::Unknown, Outcome::Ok),
            Some(Err(RequestError::Unknown(_))) | None => Outcome::Unknown,
            Some(Err(_)) => Outcome::Failed,
        }
    }

    /// Repeats a write until it succeeds.
    pub(super) async fn write_until_ok(&mut self, key: &Bytes, write: &Write) -> Reply {
        loop {
            if let Outcome::Ok(reply) = self.request(key, Request::Write(write.clone())).await {
                return reply;
            }
            self.time.sleep(RETRY_US).await;
        }
    }

    /// Waits for a random time up to `max_us`.
    pub(super) async fn pause(&mut self, max_us: u64) {
        let pause_us = self.prng.below(max_us + 1);
        self.time.sleep(pause_us).await;
    }
}

/// The entries of a stream in a reply: the id and the single value of each.
pub(super) fn entries(reply: Reply) -> Vec<(EntryId, String)> {
    let Reply::Array(entries) = reply else { return Vec::new() };
    let entry = |entry: Reply| {
        let Reply::Array(parts) = entry else { return None };
        let [Reply::Bytes(id), Reply::Array(fields)] = &parts[..] else { return None };
        let Some(Reply::Bytes(text)) = fields.get(1) else { return None };
        Some((EntryId::parse(id, 0).ok()?, String::from_utf8_lossy(text).into_owned()))
    };
    entries.into_iter().filter_map(entry).collect()
}
