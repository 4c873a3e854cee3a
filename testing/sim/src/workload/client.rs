//! The client that every workload except the key workload uses, and the signal that stops all
//! workloads.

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
    /// The nodes that the client can connect to.
    pub endpoints: Endpoints,
    /// The spawner that runs requests on the nodes.
    pub spawner: Spawner,
    /// The source of the workload's random choices.
    pub prng: Prng,
    /// The cluster's mapping from keys to partitions.
    pub partitioner: Partitioner,
    /// The signal that stops the workload.
    pub activity: Activity,
}

/// Counts the active clients of all workloads, and tells them to stop. Clones share the same state.
#[derive(Clone, Default)]
pub struct Activity {
    active: Rc<Cell<u32>>,
    is_stopped: Rc<Cell<bool>>,
}

/// A guard that counts a client as active until it is dropped.
pub(super) struct ActiveGuard(Rc<Cell<u32>>);

impl Activity {
    /// Tells every client to stop after its current operation.
    pub fn stop(&self) {
        self.is_stopped.set(true);
    }

    /// Returns whether clients have been told to stop.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

    /// Returns whether no client is active.
    pub fn is_idle(&self) -> bool {
        self.active.get() == 0
    }

    /// Counts a client as active until the returned guard is dropped.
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
pub(super) enum RequestOutcome {
    /// The request succeeded.
    Ok(Reply),
    /// The outcome is unknown. The request may have taken effect, may do so later, or may never do
    /// so.
    Unknown,
    /// The request had no effect.
    Failed,
}

impl Client {
    /// Returns another client, with its own random number generator.
    pub(super) fn fork(&mut self) -> Client {
        Client {
            time: self.time.clone(),
            endpoints: self.endpoints.clone(),
            spawner: self.spawner.clone(),
            prng: self.prng.fork(),
            partitioner: self.partitioner.clone(),
            activity: self.activity.clone(),
        }
    }

    /// Picks a random running node.
    pub(super) fn random_node(&mut self) -> Option<(MachineId, Endpoint)> {
        self.prng.pick(&self.endpoints.all()).cloned()
    }

    /// Sends a request once.
    pub(super) async fn request(&mut self, key: &Bytes, request: Request) -> RequestOutcome {
        let Some((machine_id, endpoint)) = self.random_node() else {
            self.time.sleep(RETRY_US).await;
            return RequestOutcome::Failed;
        };
        let partition = self.partitioner.partition_of(key);
        let time = &self.time;
        let spawner = &self.spawner;
        let connection = Connection { time, spawner, machine_id, endpoint };
        match connection.request(&mut self.prng, partition, request).await {
            Some(Ok(replies)) => {
                replies.into_iter().next().map_or(RequestOutcome::Unknown, RequestOutcome::Ok)
            }
            Some(Err(RequestError::Unknown(_))) | None => RequestOutcome::Unknown,
            Some(Err(_)) => RequestOutcome::Failed,
        }
    }

    /// Retries a write until it succeeds.
    pub(super) async fn write_until_ok(&mut self, key: &Bytes, write: &Write) -> Reply {
        loop {
            if let RequestOutcome::Ok(reply) =
                self.request(key, Request::Write(write.clone())).await
            {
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

/// Parses the stream entries in a reply into their ids and their single values.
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
