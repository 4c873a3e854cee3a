//! The protocol of a planned switchover, which ensures that at most one cluster accepts writes.
//!
//! A demotion can be undone, and a source can have several standbys. A standby that has seen the
//! demotion therefore cannot simply open: the source may have reopened since, or another standby
//! may be opening too. The store cannot decide between them, because it has no conditional writes
//! and may be a replicated bucket that delivers objects late. The source's first partition decides
//! instead, and the store only carries the messages:
//!
//! ```text
//! source                        store                          standby
//! Demoted { token }  --- archived log -------------------->    has every write
//! Arbiter            <-- <source>/takeover/... ------------    Request { token }
//! Superseded         --- archived log -------------------->    opens
//! ```
//!
//! The invariant is that **a standby opens without force only after every partition of the source
//! has named it as the successor, and such a partition reopens only by force.** A lost, late or
//! stale request can delay a switchover, but cannot violate the invariant.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::standby::{Role, StandbyWrite};
use flin_storage::ids::{ClusterId, FeatureLevel};
use serde::{Deserialize, Serialize};

use super::partitions::{FIRST_PARTITION, Partitions};
use crate::catalog::now_ms;
use crate::cluster::StandbyTarget;
use crate::error::{Error, Result};
use crate::format::manifest::CLOCK_SKEW_MS_MAX;
use crate::repository::Repository;
use crate::store::Store;

/// How long a request stays valid. A waiting standby renews its request, so an older one was left
/// behind by a promotion that was abandoned.
const REQUEST_LIFETIME_MS: u64 = 2 * CLOCK_SKEW_MS_MAX;

/// A standby's request to take over from its source.
///
/// Some buckets never replace an object, so each request is a new object, whose name holds the
/// whole request: `<standby>.<time>[.<token>]`. Version 0.5.0 instead uses one object per standby,
/// named `<standby>`, which holds the request as JSON.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub time_ms: u64,
    /// The token of the first partition's demotion, or `None` while the standby is still waiting
    /// for a demotion.
    pub token: Option<u64>,
}

impl Request {
    fn directory(source: &str) -> String {
        format!("{source}/takeover")
    }

    fn parse_name(name: &str) -> Option<(ClusterId, Request)> {
        let mut parts = name.split('.');
        let standby = parts.next()?.parse().ok()?;
        let time_ms = parts.next()?.parse().ok()?;
        let token = parts.next().map(str::parse).transpose().ok()?;
        Some((standby, Request { time_ms, token }))
    }

    /// Returns all requests to `source`, including expired ones, each with its standby.
    pub fn list(store: &dyn Store, source: &str) -> Result<Vec<(ClusterId, Request)>> {
        let directory = Request::directory(source);
        let mut requests = Vec::new();
        for name in store.list(&directory)? {
            if let Ok(standby) = name.parse::<ClusterId>() {
                let json = store.get(&format!("{directory}/{name}"))?.unwrap_or_default();
                requests.extend(serde_json::from_slice(&json).map(|request| (standby, request)));
            } else {
                requests.extend(Request::parse_name(&name));
            }
        }
        Ok(requests)
    }

    pub fn write(&self, store: &dyn Store, source: &str, standby: ClusterId) -> Result<()> {
        let path = format!("{}/{standby}", Request::directory(source));
        let json = Bytes::from(serde_json::to_vec(self).expect("a request is plain data"));
        let Some(token) = self.token else {
            return store.put(&format!("{path}.{}", self.time_ms), json);
        };
        store.put(&format!("{path}.{}.{token}", self.time_ms), json.clone())?;

        // A standby is upgraded before its source, whose archiver may therefore still run 0.5.0. A
        // bucket that refuses this write already has the object from an earlier request.
        let _ = store.put(&path, json);
        Ok(())
    }

    /// Deletes the requests to `source` that were made before `time_ms`.
    pub fn delete_before(store: &dyn Store, source: &str, time_ms: u64) -> Result<()> {
        let directory = Request::directory(source);
        for name in store.list(&directory)? {
            if Request::parse_name(&name).is_some_and(|(_, request)| request.time_ms < time_ms) {
                store.delete(&format!("{directory}/{name}"))?;
            }
        }
        Ok(())
    }
}

/// Passes the standbys' requests from the store to their source. It runs alongside the source's
/// archiver.
pub struct Arbiter<'a> {
    repository: &'a Repository,
    source: &'a dyn StandbyTarget,
    /// The tokens of the demotions that need no further work.
    settled: BTreeSet<u64>,
}

impl<'a> Arbiter<'a> {
    /// Creates an arbiter. It does nothing until its first round.
    pub fn new(repository: &'a Repository, source: &'a dyn StandbyTarget) -> Self {
        Arbiter { repository, source, settled: BTreeSet::new() }
    }

    /// Grants a request for the source's current demotion, if there is one. `cluster_id` is the id
    /// under which the source is archived. Returns whether a standby is waiting to take over.
    ///
    /// # Errors
    /// Returns any error from the store or the cluster. The next round tries again.
    pub fn round(&mut self, cluster_id: &str) -> Result<bool> {
        let store = &*self.repository.store;
        let mut is_standby_waiting = false;

        for (standby, request) in Request::list(store, cluster_id)? {
            if request.time_ms.saturating_add(REQUEST_LIFETIME_MS) <= now_ms() {
                continue;
            }
            is_standby_waiting = true;

            if let Some(token) = request.token.filter(|token| !self.settled.contains(token)) {
                let partitions = Partitions::of(self.source)?;
                if supersede(&partitions, token, standby)? != Outcome::Incomplete {
                    self.settled.insert(token);
                }
            }
        }
        Ok(is_standby_waiting)
    }
}

/// The result of an attempt to name a successor.
#[derive(PartialEq, Eq)]
enum Outcome {
    /// Every partition has this successor, which is not necessarily the one that was proposed.
    Superseded(ClusterId),
    /// The first partition has a successor, but another partition is not demoted.
    Incomplete,
    /// The demotion has been undone.
    Undone,
}

/// Proposes `standby` as the source's successor. The first partition decides, and the other
/// partitions then get the successor that it has accepted. `token` identifies the first partition's
/// demotion, so the proposal fails if that demotion has been undone.
fn supersede(partitions: &Partitions<'_>, token: u64, standby: ClusterId) -> Result<Outcome> {
    let proposal = StandbyWrite::Supersede { token, successor: standby };
    let successor = match partitions.send(FIRST_PARTITION, proposal)?.role {
        Role::Superseded { token: current, successor } if current == token => successor,
        _ => return Ok(Outcome::Undone),
    };

    let successors = partitions.map(|partition| {
        let mut role = partitions.send(partition, StandbyWrite::Inquire)?.role;
        if let Role::Demoted { token } = role {
            role = partitions.send(partition, StandbyWrite::Supersede { token, successor })?.role;
        }
        Ok(role.successor())
    })?;

    let is_complete = successors.iter().all(|found| *found == Some(successor));
    Ok(if is_complete { Outcome::Superseded(successor) } else { Outcome::Incomplete })
}

/// Checks that `source` could hand over to `standby`, without changing anything.
///
/// # Errors
/// Returns [`Error::Refused`] if `standby` is the source itself or the source's feature level is
/// too low, or any error from the cluster.
pub fn check_successor(source: &dyn StandbyTarget, standby: ClusterId) -> Result<()> {
    let positions = source.positions()?;
    if positions.cluster_id == standby.to_string() {
        return Err(Error::Refused("that is this cluster's own id: give the standby's id".into()));
    }
    if positions.feature_level < FeatureLevel::OLDEST_SERVED {
        return Err(Error::Refused("a handover needs a finalized upgrade to 0.5.0".into()));
    }
    Ok(())
}

/// Allows `standby` to take over from the demoted cluster `source`, without a request. This is for
/// a standby that cannot write to the store. The call is safe to retry.
///
/// # Errors
/// Returns [`Error::Refused`] if the source is not demoted or has another successor, or any error
/// from the cluster.
pub fn name_successor(source: &dyn StandbyTarget, standby: ClusterId) -> Result<()> {
    let partitions = Partitions::of(source)?;
    let role = partitions.send(FIRST_PARTITION, StandbyWrite::Inquire)?.role;
    let outcome = role.demotion_token().map(|token| supersede(&partitions, token, standby));
    match outcome.transpose()? {
        Some(Outcome::Superseded(successor)) if successor == standby => Ok(()),
        Some(Outcome::Superseded(successor)) => {
            Err(Error::Refused(format!("cluster {successor} has already taken over")))
        }
        _ => Err(Error::Refused("the demotion was undone: run the command again".into())),
    }
}

/// Makes a demoted cluster serve clients again, even if it has a successor. The call is safe to
/// retry.
///
/// # Errors
/// Returns [`Error::Refused`] if the cluster is a standby, or any error from the cluster.
pub fn force_resume(source: &dyn StandbyTarget) -> Result<()> {
    let partitions = Partitions::of(source)?;
    let resume = |partition| match partitions.send(partition, StandbyWrite::ForceResume)?.role {
        Role::Standby(_) => Err(Error::Refused("the cluster is a standby: promote it".into())),
        _ => Ok(()),
    };

    // Reopen the first partition before the others, so that no arbiter supersedes them again.
    resume(FIRST_PARTITION)?;
    partitions.map(resume).map(drop)
}
