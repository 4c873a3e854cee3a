//! The standby's side of a planned switchover: asking to [take over](super::takeover) from a
//! demoted source, and following another standby that has taken over.

use flin_data::standby::{Role, StandbyWrite};
use flin_storage::ids::FeatureLevel;

use super::cursor::Cursor;
use super::partitions::{FIRST_PARTITION, Partitions, source_role};
use super::takeover::Request;
use super::{Follower, Round};
use crate::catalog::now_ms;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;

/// The interval at which a waiting standby renews its request.
const REQUEST_RENEWAL_MS: u64 = 30_000;

/// How far a planned switchover has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switchover {
    /// The standby has not seen the demotion of all of the source's partitions.
    AwaitsDemotion,
    /// The standby has every write, but has not seen that the source allows it to take over.
    AwaitsConsent,
    /// The standby has every write and may be promoted.
    Ready,
}

/// A follower's last attempt to write its request.
pub(super) struct SentRequest {
    request: Request,
    /// What went wrong and what to do about it, if the store did not accept the request.
    problem: Option<String>,
}

impl<'a> Follower<'a> {
    /// Asks the source to let this standby take over. Call this after each round until it returns
    /// [`Switchover::Ready`].
    ///
    /// A source below feature level 5 cannot record its consent, so its demotion alone suffices.
    /// That demotion must have been in effect after `since_ms`, because an earlier one may have
    /// been undone.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if another cluster has taken over, or any error from the store
    /// or the cluster.
    pub fn request_takeover(&mut self, since_ms: u64) -> Result<Switchover> {
        let Some((partitions, cursor)) = self.current.clone() else {
            return Ok(Switchover::AwaitsDemotion);
        };
        let can_consent = cursor.feature_level >= FeatureLevel::FIFTH.0;

        let Some(roles) = demoted_roles(&partitions)? else {
            if can_consent {
                // Announce the switchover, so that the archiver shortens its interval and the user
                // learns of missing permissions before the source is demoted.
                self.send_request(&partitions, &cursor, None);
            }
            return Ok(Switchover::AwaitsDemotion);
        };

        let heirs = self.heirs(&cursor, &roles[0])?;
        self.check_no_other_successor(&partitions, &roles[0], &heirs)?;

        if roles.iter().all(|role| names_standby(role, &partitions)) {
            Ok(Switchover::Ready)
        } else if can_consent {
            self.send_request(&partitions, &cursor, roles[0].demotion_token());
            Ok(Switchover::AwaitsConsent)
        } else if cursor.time_ms >= since_ms {
            Ok(Switchover::Ready)
        } else {
            Ok(Switchover::AwaitsDemotion)
        }
    }

    /// Returns the reason why the store did not accept this follower's last request, if any.
    pub fn request_problem(&self) -> Option<&str> {
        self.sent_request.as_ref()?.problem.as_deref()
    }

    /// Returns whether the source had been demoted at the point in time that the standby has
    /// reached.
    ///
    /// # Errors
    /// Returns any error from the cluster.
    pub fn has_demotion(&self) -> Result<bool> {
        let Some((partitions, _)) = &self.current else { return Ok(false) };
        Ok(demoted_roles(partitions)?.is_some())
    }

    /// Returns whether every partition of the source has named this standby as its successor.
    ///
    /// # Errors
    /// Returns any error from the cluster.
    pub fn has_consent(&self) -> Result<bool> {
        let Some((partitions, _)) = &self.current else { return Ok(false) };
        let roles = demoted_roles(partitions)?;
        Ok(roles.is_some_and(|roles| roles.iter().all(|role| names_standby(role, partitions))))
    }

    /// Prepares a forced promotion of a standby whose source is demoted. Asks the source to hand
    /// over, without waiting for it, so that the source cannot be reopened by mistake.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the source's successor has a backup, which has later data than
    /// this standby, or any error from the store or the cluster.
    pub fn prepare_forced_takeover(&mut self) -> Result<()> {
        let Some((partitions, cursor)) = self.current.clone() else { return Ok(()) };
        let Some(roles) = demoted_roles(&partitions)? else { return Ok(()) };

        let Some(successor) = roles[0].successor().map(|id| id.to_string()) else {
            if cursor.feature_level >= FeatureLevel::FIFTH.0 {
                self.send_request(&partitions, &cursor, roles[0].demotion_token());
            }
            return Ok(());
        };

        match self.heirs(&cursor, &roles[0])?.iter().rfind(|heir| heir.cluster_id == successor) {
            Some(backup) => Err(Error::Refused(format!(
                "cluster {successor} has taken over from the source, and its backup {} has later \
                 data: let this standby follow that cluster before you promote it",
                backup.name
            ))),
            None => Ok(()),
        }
    }

    /// Reacts to a source that is demoted at the end of its archive. Returns the outcome of the
    /// round if the standby has started to load a successor's backup, or is the successor itself.
    pub(super) fn follow_successor(
        &mut self,
        partitions: &Partitions<'a>,
        cursor: &Cursor,
    ) -> Result<Option<Round>> {
        let role = source_role(&partitions.send(FIRST_PARTITION, StandbyWrite::Inquire)?)?;
        let heirs = self.heirs(cursor, &role)?;

        // Only the source or the user can name the cluster to follow. Any other heir may be a
        // standby that was promoted for a rehearsal.
        let named = self.cluster_id.clone().or(role.successor().map(|id| id.to_string()));
        let named = named.filter(|id| *id != partitions.cluster_id);
        if let Some(backup) = heirs.iter().rfind(|heir| Some(&heir.cluster_id) == named.as_ref()) {
            self.begin(backup)?;
            self.reloaded_because = Some(format!(
                "cluster {} has taken over from cluster {}",
                backup.cluster_id, cursor.cluster_id
            ));
            return Ok(Some(Round::Advanced));
        }

        self.check_no_other_successor(partitions, &role, &heirs)?;
        if !names_standby(&role, partitions) {
            return Ok(None);
        }

        // The source no longer reopens, so no cluster would serve clients if the promotion that
        // made the request has been stopped. Finish that promotion.
        let path = Request::path(&cursor.cluster_id, &partitions.cluster_id);
        let request = Request::read(&*self.repository.store, &path)?;
        let was_requested = request.is_some_and(|request| request.token == role.demotion_token());
        let is_ready = was_requested && self.request_takeover(0)? == Switchover::Ready;
        Ok(is_ready.then_some(Round::Promoted))
    }

    /// Returns the backups of the clusters that were promoted with the data of the source's
    /// demotion, oldest first. `role` is the role of the source's first partition.
    fn heirs(&mut self, cursor: &Cursor, role: &Role) -> Result<Vec<Manifest>> {
        let Some(token) = role.demotion_token() else { return Ok(Vec::new()) };
        let is_heir = |backup: &&Manifest| {
            backup.cluster_id != cursor.cluster_id
                && backup.snapshots.first().is_some_and(|first| first.succeeds == Some(token))
        };
        Ok(self.backups.of_all_clusters()?.iter().filter(is_heir).cloned().collect())
    }

    /// Fails if a cluster other than this standby has taken over from the source.
    fn check_no_other_successor(
        &mut self,
        standby: &Partitions<'_>,
        role: &Role,
        heirs: &[Manifest],
    ) -> Result<()> {
        if heirs.iter().any(|heir| heir.cluster_id == standby.cluster_id) {
            return Err(Error::Refused(
                "a cluster with this standby's id has already taken over from the source, and its \
                 backups have later writes: restore one of those backups"
                    .into(),
            ));
        }
        if names_standby(role, standby) {
            return Ok(());
        }

        let named = role.successor().map(|id| id.to_string());
        let last_heir = heirs.last().map(|heir| heir.cluster_id.clone());
        let Some(successor) = named.or(last_heir) else { return Ok(()) };
        let remedy = if heirs.iter().any(|heir| heir.cluster_id == successor) {
            "to follow that cluster, give its id with --cluster-id or `standby.clusterId`"
        } else {
            "back that cluster up to this store, so that this standby can follow it"
        };

        let message = format!("cluster {successor} has taken over from the source: {remedy}");
        self.successor = Some(successor);
        Err(Error::Refused(message))
    }

    /// Writes the standby's request, unless the same request was written recently. A failure does
    /// not stop the promotion, because the user can also name the successor in the source.
    fn send_request(&mut self, standby: &Partitions<'_>, cursor: &Cursor, token: Option<u64>) {
        let request = Request { time_ms: now_ms(), token };
        let is_recent = |sent: &SentRequest| {
            sent.request.token == token
                && sent.request.time_ms.abs_diff(request.time_ms) < REQUEST_RENEWAL_MS
        };
        if self.sent_request.as_ref().is_some_and(is_recent) {
            return;
        }

        let standby_id = &standby.cluster_id;
        let path = Request::path(&cursor.cluster_id, standby_id);
        let problem = request.write(&*self.repository.store, &path).err().map(|error| {
            format!(
                "the standby cannot ask its source to hand over, so either allow it to write to \
                 the store, or run `flin cluster demote --to {standby_id}` on the source: {error}"
            )
        });
        self.sent_request = Some(SentRequest { request, problem });
    }
}

/// Returns the role of each of the source's partitions, provided that all of them are demoted or
/// superseded.
fn demoted_roles(partitions: &Partitions<'_>) -> Result<Option<Vec<Role>>> {
    let is_demoted = |role: &Role| role.demotion_token().is_some();

    // Ask the first partition alone, because a promotion can wait for a long time.
    if !is_demoted(&source_role(&partitions.send(FIRST_PARTITION, StandbyWrite::Inquire)?)?) {
        return Ok(None);
    }
    let roles = partitions.inquire()?.iter().map(source_role).collect::<Result<Vec<_>>>()?;
    Ok(roles.iter().all(is_demoted).then_some(roles))
}

/// Returns whether a source's partition with `role` has named `standby` as its successor.
fn names_standby(role: &Role, standby: &Partitions<'_>) -> bool {
    role.successor().is_some_and(|id| id.to_string() == standby.cluster_id)
}
