//! Reads the target's keys over several connections, and checks them against fingerprints.

use std::collections::HashMap;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

use bytes::Bytes;
use flin_rdb::{Key, request};
use flin_resp::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::findings::Findings;
use super::fingerprint::{Clock, Difference, Fingerprint, Fingerprinter, KINDS};
use crate::client::{Client, SCAN_COUNT, is_forbidden, request_per_key};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::load::load;
use crate::monitor::Monitor;
use crate::source::read_all_keys;
use crate::source::scan::{self, Description, ReadMode, now_ms};
use crate::threads::{join, root_cause};

const CONNECTIONS: usize = 4;
/// The target size of the values in one batch, which also bounds the size of its fingerprints.
const BATCH_BYTES_TARGET: u64 = 4 << 20;

pub(super) type Expect<'a> = &'a mut dyn FnMut(Fingerprint) -> Result;

/// The difference for each key in a batch. All keys in a batch belong to the same database.
type Differences = Vec<Option<Difference>>;

pub(super) struct Checker<'a> {
    target: &'a Endpoint,
    monitor: &'a Monitor,
    /// How far the fastest server clock may be ahead of the local clock.
    lead_ms: u64,
    has_exact_expiries: bool,
    /// The server from which to recopy keys that differ only in their `details` hash.
    mend_from: Option<&'a Endpoint>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(
        sources: &[Endpoint],
        target: &'a Endpoint,
        monitor: &'a Monitor,
    ) -> Result<Self> {
        let mut lead_ms = 0;
        let mut has_exact_expiries = true;
        for server in sources.iter().chain([target]) {
            let mut client = Client::lazy(server);
            lead_ms = lead_ms.max(client.clock_lead_ms()?);
            let probe = client.call(0, request!["PEXPIRETIME", ""])?;
            has_exact_expiries &= !matches!(probe, Value::Error(reason) if is_forbidden(&reason));
        }

        Ok(Self { target, monitor, lead_ms, has_exact_expiries, mend_from: None })
    }

    /// Checks every key that `source` currently has. If `mends` is true, keys that differ only in
    /// their `details` hash are copied again first.
    pub(super) fn check_server(&self, source: &Endpoint, mends: bool) -> Result<Findings> {
        Checker { mend_from: mends.then_some(source), ..*self }.check(|expect| {
            let mut fingerprinter = Fingerprinter::default();
            read_all_keys(&mut Client::lazy(source), ReadMode::Plain, &mut |event| {
                let Some(fingerprint) = fingerprinter.push(&event) else { return Ok(()) };
                require_permissions(source, &fingerprint)?;
                expect(fingerprint)
            })
        })
    }

    /// Checks the fingerprints that `source` produces, except for keys that were reported as
    /// omitted.
    pub(super) fn check(&self, source: impl FnOnce(Expect<'_>) -> Result) -> Result<Findings> {
        thread::scope(|scope| {
            let start_worker = |_| {
                let (sender, fingerprints) = sync_channel(SCAN_COUNT);
                (sender, scope.spawn(move || self.work(fingerprints)))
            };
            let (senders, workers): (Vec<_>, Vec<_>) = (0..CONNECTIONS).map(start_worker).unzip();

            let result = source(&mut |fingerprint| {
                if self.monitor.is_omitted(fingerprint.key.database, &fingerprint.key.name) {
                    return Ok(());
                }
                // Route by key name, so that two copies of a key reach the same worker in order.
                let worker = xxh3_64(&fingerprint.key.name) as usize % CONNECTIONS;
                senders[worker].send(fingerprint).map_err(|_| Error::Aborted)
            });
            drop(senders);

            let sent = result.map(|()| Findings::default());
            root_cause(workers.into_iter().map(join).chain([sent])).map(Findings::merge)
        })
    }

    fn work(&self, fingerprints: Receiver<Fingerprint>) -> Result<Findings> {
        let mut client = Client::lazy(self.target);
        let mut findings = Findings::default();
        let mut fingerprints = fingerprints.into_iter().peekable();
        let mut batch = Vec::new();
        let mut bytes = 0;

        while let Some(fingerprint) = fingerprints.next() {
            let ends_database = fingerprints
                .peek()
                .is_none_or(|next| next.key.database != fingerprint.key.database);
            bytes += fingerprint.bytes + fingerprint.key.name.len() as u64;
            batch.push(fingerprint);

            if ends_database || batch.len() >= SCAN_COUNT || bytes >= BATCH_BYTES_TARGET {
                let differences = self.check_batch(&mut client, &batch)?;
                self.monitor.update(|progress| progress.compared += batch.len() as u64);
                for (Fingerprint { key, .. }, difference) in batch.drain(..).zip(differences) {
                    let is_kept = |_: &_| !self.monitor.is_omitted(key.database, &key.name);
                    findings.set(&key, difference.filter(is_kept));
                }
                bytes = 0;
            }
        }
        Ok(findings)
    }

    /// Compares a batch. If any keys are repaired by copying them again, compares the batch a
    /// second time.
    fn check_batch(&self, client: &mut Client, batch: &[Fingerprint]) -> Result<Differences> {
        let differences = self.differences(client, batch)?;
        let inexact = batch
            .iter()
            .zip(&differences)
            .filter(|(_, difference)| **difference == Some(Difference::Details));
        let inexact: Vec<_> =
            inexact.map(|(fingerprint, _)| fingerprint.key.name.clone()).collect();
        let Some(source) = self.mend_from.filter(|_| !inexact.is_empty()) else {
            return Ok(differences);
        };

        let source = &mut Client::lazy(source);
        let database = batch[0].key.database;
        let keys = scan::describe(source, database, &inexact)?;
        load(self.target, self.monitor, &|_| {}, |emit| {
            scan::read_described(source, database, keys, ReadMode::Dump, emit)
        })?;
        self.differences(client, batch)
    }

    fn differences(&self, client: &mut Client, batch: &[Fingerprint]) -> Result<Differences> {
        let describe = |fingerprint: &Fingerprint| Description {
            name: fingerprint.key.name.clone(),
            kind: KINDS[fingerprint.kind].to_owned(),
            bytes: fingerprint.bytes,
        };
        // If a key appears twice, the later copy determines how it is read.
        let latest: HashMap<_, _> =
            batch.iter().map(|fingerprint| (&fingerprint.key.name, fingerprint)).collect();
        let keys = latest.into_values().map(describe).collect();

        let mut fingerprinter = Fingerprinter::default();
        let mut actual = HashMap::new();
        scan::read_described(client, batch[0].key.database, keys, ReadMode::Plain, &mut |event| {
            if let Some(fingerprint) = fingerprinter.push(&event) {
                require_permissions(self.target, &fingerprint)?;
                actual.insert(fingerprint.key.name.clone(), fingerprint);
            }
            Ok(())
        })?;
        let clock = self.clock();
        Ok(batch
            .iter()
            .map(|fingerprint| fingerprint.difference(actual.get(&fingerprint.key.name), clock))
            .collect())
    }

    /// Finds the keys in the target that no source shard has.
    pub(super) fn find_extra_keys(&self, sources: &[Endpoint]) -> Result<Findings> {
        let mut sources: Vec<_> = sources.iter().map(Client::lazy).collect();
        let mut findings = Findings::default();
        Client::lazy(self.target).scan(|target, database, mut names| {
            for source in &mut sources {
                names = absent(source, database, names)?;
            }

            let expiries = target.execute(database, &request_per_key("PEXPIRETIME", &names))?;
            let horizon_ms = self.clock().horizon_ms.cast_signed();
            for (name, expiry) in names.into_iter().zip(expiries) {
                if matches!(expiry, Value::Integer(ms) if ms == -1 || ms > horizon_ms) {
                    findings.set(&Key { database, name, expiry_ms: None }, Some(Difference::Extra));
                }
            }
            Ok(())
        })?;
        Ok(findings)
    }

    pub(super) fn clock(&self) -> Clock {
        Clock { horizon_ms: now_ms() + self.lead_ms, is_exact: self.has_exact_expiries }
    }
}

/// Returns the keys in `names` that the server does not have. A shard redirects keys that belong to
/// other shards, which counts as not having them.
fn absent(server: &mut Client, database: u64, names: Vec<Bytes>) -> Result<Vec<Bytes>> {
    let replies = server.pipeline(database, &request_per_key("EXISTS", &names))?;
    let mut absent = Vec::new();
    for (name, reply) in names.into_iter().zip(replies) {
        match reply {
            Value::Error(reason) if is_forbidden(&reason) => {
                return Err(server.endpoint.refused(reason));
            }
            Value::Integer(1) => {}
            _ => absent.push(name),
        }
    }
    Ok(absent)
}

/// Fails if the user was not allowed to read the key, because it is then unknown whether the key
/// differs.
fn require_permissions(server: &Endpoint, fingerprint: &Fingerprint) -> Result {
    match &fingerprint.failure {
        Some(reason) if is_forbidden(reason) => Err(server.refused(reason)),
        _ => Ok(()),
    }
}
