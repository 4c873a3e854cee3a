//! Feeds a connection's requests to the slow log and the hot key counters. A request that is
//! neither slow nor sampled takes no lock, allocates nothing and does not read the clock.

use std::time::Duration;

use bytes::Bytes;
use flin_commands::{Command, CommandCategory};
use flin_data::database::Database;
use rand::rngs::SmallRng;
use rand::{RngCore, SeedableRng};

use super::hot_keys::SAMPLE_RATE;
use super::redaction::NAME_BYTES_MAX;
use super::slow_log::Entry;
use crate::api::resp::RespOptions;
use crate::api::resp::clients::ConnectionInfo;

/// The maximum number of keys that are counted for a sampled request.
const KEYS_MAX: usize = 16;

/// A sampler for the requests of one connection.
pub(in crate::api::resp) struct Sampler {
    random: SmallRng,
    /// The number of requests in the pipeline.
    requests: usize,
    /// The request that represents the pipeline: the first request with a key, or the last request
    /// if none has a key.
    command: &'static str,
    key: Vec<u8>,
    other_arguments: usize,
    /// The position of that request in the pipeline.
    position: usize,
}

impl Sampler {
    pub(in crate::api::resp) fn new() -> Self {
        let random = SmallRng::from_rng(&mut rand::rng());
        let key = Vec::new();
        Sampler { random, requests: 0, command: "", key, other_arguments: 0, position: 0 }
    }

    /// Records the request at `position` in the current pipeline.
    pub(in crate::api::resp) fn request(
        &mut self,
        position: usize,
        command: &'static Command,
        arguments: &[Bytes],
    ) {
        self.requests += 1;
        if self.key.is_empty() {
            let key = keys(command, arguments).next();
            self.command = command.name;
            self.key.extend_from_slice(key.map_or(&[], |key| truncate_key(key)));
            self.other_arguments = arguments.len() - 1 - usize::from(!self.key.is_empty());
            self.position = position;
        }
    }

    /// Forgets the requests from `position` on, because they move to a later pipeline.
    pub(in crate::api::resp) fn forget_from(&mut self, position: usize) {
        self.requests = if self.position < position { self.requests.min(position) } else { 0 };
    }

    /// Counts the keys of a request, if it is sampled.
    pub(in crate::api::resp) fn sample_keys(
        &mut self,
        options: &RespOptions,
        database: Database,
        command: &'static Command,
        arguments: &[Bytes],
    ) {
        if self.random.next_u32().is_multiple_of(SAMPLE_RATE) {
            let now_ms = options.clock.monotonic_ms();
            for key in keys(command, arguments).take(KEYS_MAX) {
                options
                    .stats
                    .hot_keys
                    .record((database.number(), truncate_key(key).to_vec()), now_ms);
            }
        }
    }

    /// Ends the pipeline, and logs it if it was slow. `duration` is `None` if the pipeline may have
    /// blocked waiting for data.
    pub(in crate::api::resp) fn finish(
        &mut self,
        options: &RespOptions,
        client: &ConnectionInfo,
        duration: Option<Duration>,
    ) {
        let log = &options.stats.slow_log;
        if let Some(duration) = duration.filter(|time| self.requests > 0 && log.is_slow(*time)) {
            let client_name = client.labels().name.chars().take(NAME_BYTES_MAX).collect();
            let unix_seconds = options.clock.now().0 / 1_000;
            let words = self.words();
            let peer = client.peer;
            log.push(Entry { unix_seconds, duration, words, peer, client_name });
        }
        self.requests = 0;
        self.key.clear();
    }

    fn words(&self) -> Vec<Bytes> {
        let more = |count, what| (count > 0).then(|| format!("... ({count} more {what})").into());
        let words = [
            Some(self.command.to_uppercase().into()),
            (!self.key.is_empty()).then(|| self.key.clone().into()),
            more(self.other_arguments, "arguments"),
            more(self.requests - 1, "commands"),
        ];
        words.into_iter().flatten().collect()
    }
}

/// Returns the keys of a request. The command table lists shard channels as keys so that they can
/// be routed, but they are left out here.
fn keys<'a>(command: &'static Command, arguments: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> {
    command.keys(arguments).filter(|_| command.category != CommandCategory::PubSub)
}

fn truncate_key(key: &[u8]) -> &[u8] {
    &key[..key.len().min(NAME_BYTES_MAX)]
}
