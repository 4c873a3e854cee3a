//! Makes concurrent reads in several Raft groups atomic, without locks or a log entry.
//!
//! Each group reads the versions of the keys, and then the keys themselves. After all groups have
//! replied, the versions are read again. A key whose version has not changed had the same value all
//! that time, so the reads of all such keys take effect at one instant between the two rounds.
//!
//! ```text
//! group A   version, read ---------|------- version
//! group B   ---- version, read ----|-- version
//!                            the instant
//! ```
//!
//! The version of an absent key changes when the key is created and removed again. Without that, a
//! value that moves from one key to another and back could be missed at both keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_groups::routing::requests::{BatchResult, Operations, Requests as _, Topology};
use flin_storage::ids::FeatureLevel;
use flin_storage::mutant::{Bug, is_active};

use super::{Keyspace, OperationError, Result, single_reply};

/// The number of attempts before reads fall back to a transaction, which can lock their keys.
const ATTEMPTS: usize = 3;

/// The maximum number of versions in one request, which keeps the request within a time slice.
const KEYS_MAX: usize = 256;

/// The keys whose reads have to be validated, in the requests that read their versions.
pub(crate) struct VersionCheck(Vec<Vec<Bytes>>);

impl VersionCheck {
    pub(crate) fn new(topology: &Topology, keys: impl Iterator<Item = Bytes>) -> Self {
        let mut by_group = BTreeMap::<_, Vec<Bytes>>::new();
        for key in keys {
            let group = topology.group_of(topology.partitioner.partition_of(&key));
            by_group.entry(group).or_default().push(key);
        }

        let requests = by_group.values().flat_map(|keys| keys.chunks(KEYS_MAX));
        VersionCheck(requests.map(<[Bytes]>::to_vec).collect())
    }

    /// Returns the requests that must precede the reads in their batch.
    pub(crate) fn requests(&self) -> Vec<Operations> {
        let request =
            |keys: &Vec<Bytes>| Operations::Reads(keys.iter().map(read_version).collect());
        self.0.iter().map(request).collect()
    }

    /// Reads the versions again, and returns the keys that are known to be unchanged. `before` has
    /// the results of the first [requests](VersionCheck::requests).
    pub(crate) async fn unchanged_keys(
        &self,
        keyspace: Keyspace<'_>,
        before: Vec<BatchResult>,
    ) -> BTreeSet<Bytes> {
        if is_active(Bug::SkipReadValidation) {
            return self.0.iter().flatten().cloned().collect();
        }

        let before = self.0.iter().zip(before);
        let before: Vec<_> = before.filter_map(|(keys, read)| Some((keys, read.ok()?))).collect();

        let is_exact = keyspace.services.router.topology().allows(FeatureLevel::SIXTH);
        let read_again = |(key, before): (&Bytes, &Reply)| match before {
            Reply::Int(version) if is_exact => {
                Read::VersionSince { key: key.clone(), version: version.cast_unsigned() }
            }
            _ => read_version(key),
        };
        let requests = before.iter().map(|(keys, versions)| {
            Operations::Reads(keys.iter().zip(versions).map(read_again).collect())
        });
        let after = keyspace.run_each(requests.collect()).await;

        let mut unchanged = BTreeSet::new();
        for ((keys, before), after) in before.into_iter().zip(after) {
            let Ok(after) = after else { continue };
            for ((key, before), after) in keys.iter().zip(before).zip(after) {
                if before == after && !matches!(before, Reply::Refused(_)) {
                    unchanged.insert(key.clone());
                }
            }
        }
        unchanged
    }
}

fn read_version(key: &Bytes) -> Read {
    match is_active(Bug::IgnoreRemovalStamps) {
        true => Read::Get { key: key.clone() },
        false => Read::Version { key: key.clone() },
    }
}

impl Keyspace<'_> {
    /// Executes `reads` atomically, each on a different partition. If their keys keep changing, the
    /// reads fall back to running as a transaction.
    pub(crate) async fn read_atomically(&self, reads: Vec<Read>) -> Result<Vec<Reply>> {
        let keys: BTreeSet<_> = reads.iter().flat_map(Read::keys).cloned().collect();

        for _ in 0..ATTEMPTS {
            let check = VersionCheck::new(&self.services.router.topology(), keys.iter().cloned());
            let mut requests = check.requests();
            let version_requests = requests.len();
            requests.extend(reads.iter().map(|read| Operations::Reads(vec![read.clone()])));

            let mut before = self.run_each(requests).await;
            let results = before.split_off(version_requests);
            let replies = results.into_iter().map(|result| single_reply(result?));
            let replies = replies.collect::<Result<_>>()?;

            let before = before.into_iter().map(|result| result.map(Ok));
            let before = before.collect::<Result<_, OperationError>>()?;
            if check.unchanged_keys(*self, before).await.len() == keys.len() {
                return Ok(replies);
            }
        }

        let replies = self.run(Operations::Reads(reads)).await?;
        replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect()
    }
}
