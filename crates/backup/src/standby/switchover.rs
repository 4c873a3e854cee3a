//! The standby's side of a planned switchover: asking to [take over](super::takeover) from a
//! demoted source, and following another standby that has taken over.

use flin_data::standby::{Role, StandbyWrite};
use flin_storage::ids::{ClusterId, FeatureLevel};

use super::cursor::Cursor;
use super::partitions::{FIRST_PARTITION, Partitions, source_role};
use super::takeover::Request;
use super::{Follower, Round};
use crate::catalog::now_ms;
use crate::cluster::parse_cluster_id;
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

/// What a round has learned about a demoted source.
#[derive(Clone)]
pub(super) struct Demotion {
    /// The role of the source's first partition.
    role: Role,
    /// The backups of the clusters that were promoted with the data of this demotion, oldest first.
    successor_backups: Vec<Manifest>,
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
    /// # Errors
    /// Returns [`Error::Refused`] if another cluster has taken over, or any error from the store
    /// or the cluster.
    pub fn request_takeover(&mut self) -> Result<Switchover> {
        let Some((partitions, cursor)) = self.current.clone() else {
            return Ok(Switchover::AwaitsDemotion);
        };

        let demotion = match self.demotion.clone() {
            None => self.read_demotion(&partitions, &cursor)?,
            known => known,
        };
        let progress = match &demotion {
            Some(demotion) => progress(&partitions, &demotion.role)?,
            None => Switchover::AwaitsDemotion,
        };

        let Some(demotion) = demotion.filter(|_| progress != Switchover::AwaitsDemotion) else {
            // Announce the switchover, so that the archiver shortens its interval and the user
            // learns of missing permissions before the source is demoted.
            self.send_request(&partitions, &cursor, None);
            return Ok(Switchover::AwaitsDemotion);
        };
        self.check_no_other_successor(&partitions, &demotion)?;

        if progress == Switchover::AwaitsConsent {
            self.send_request(&partitions, &cursor, demotion.role.demotion_token());
        }
        Ok(progress)
    }

    /// Returns the reason why the source cannot receive or grant this follower's request, if any.
    pub fn request_problem(&self) -> Option<&str> {
        let request = self.sent_request.as_ref()?;
        let (_, cursor) = self.current.as_ref()?;

        // A level of 0 is unknown, and the next round corrects it.
        if (1..FeatureLevel::OLDEST_SERVED.0).contains(&cursor.feature_level) {
            return Some(
                "the source is too old to hand over: finalize its upgrade to 0.5.0 or later, or \
                 force the promotion",
            );
        }
        request.problem.as_deref()
    }

    /// Returns how far the source had progressed at the point in time that the standby has reached.
    /// Unlike [`Follower::request_takeover`], this does not access the store.
    ///
    /// # Errors
    /// Returns any error from the cluster.
    pub fn switchover(&self) -> Result<Switchover> {
        let Some((partitions, _)) = &self.current else { return Ok(Switchover::AwaitsDemotion) };
        progress(partitions, &first_source_role(partitions)?)
    }

    /// Prepares a forced promotion of a standby whose source is demoted. Asks the source to hand
    /// over, without waiting for it, so that the source cannot be reopened by mistake.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the source's successor has a backup, which has later data than
    /// this standby, or any error from the store or the cluster.
    pub fn prepare_forced_takeover(&mut self) -> Result<()> {
        let Some((partitions, cursor)) = self.current.clone() else { return Ok(()) };
        let role = first_source_role(&partitions)?;
        if progress(&partitions, &role)? == Switchover::AwaitsDemotion {
            return Ok(());
        }

        let Some(successor) = role.successor() else {
            self.send_request(&partitions, &cursor, role.demotion_token());
            return Ok(());
        };

        let backups = self.successor_backups(&cursor, &role)?;
        match backups.iter().rfind(|backup| is_backup_of(backup, successor)) {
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
        // The round may have applied an undo since it first queried the standby.
        let Some(demotion) = self.read_demotion(partitions, cursor)? else { return Ok(None) };
        let Demotion { role, successor_backups } = &demotion;

        // Only the source or the user can name the cluster to follow. Any other promoted standby
        // may have been promoted for a rehearsal.
        let is_named = |backup: &Manifest| match &self.cluster_id {
            Some(wanted) => backup.cluster_id == *wanted,
            None => role.successor().is_some_and(|id| is_backup_of(backup, id)),
        };
        let named = successor_backups.iter().rfind(|backup| is_named(backup));
        if let Some(backup) = named.filter(|backup| !is_backup_of(backup, partitions.cluster_id)) {
            self.begin(backup)?;
            self.reloaded_because = Some(format!(
                "cluster {} has taken over from cluster {}",
                backup.cluster_id, cursor.cluster_id
            ));
            return Ok(Some(Round::Advanced));
        }

        self.check_no_other_successor(partitions, &demotion)?;
        self.demotion = Some(demotion.clone());
        if role.successor() != Some(partitions.cluster_id) {
            return Ok(None);
        }

        // The source no longer reopens, so no cluster would serve clients if the promotion that
        // made the request has been stopped. Finish that promotion.
        let requests = Request::list(&*self.repository.store, &cursor.cluster_id)?;
        let was_requested = requests.iter().any(|(standby, request)| {
            *standby == partitions.cluster_id && request.token == role.demotion_token()
        });
        let is_ready = was_requested && self.request_takeover()? == Switchover::Ready;
        Ok(is_ready.then_some(Round::Promoted))
    }

    /// Returns the source's demotion, or `None` if its first partition is not demoted.
    fn read_demotion(
        &mut self,
        partitions: &Partitions<'_>,
        cursor: &Cursor,
    ) -> Result<Option<Demotion>> {
        let role = first_source_role(partitions)?;
        if role.demotion_token().is_none() {
            return Ok(None);
        }

        let successor_backups = self.successor_backups(cursor, &role)?;
        Ok(Some(Demotion { role, successor_backups }))
    }

    /// Lists [`Demotion::successor_backups`] for a source whose first partition has `role`.
    fn successor_backups(&mut self, cursor: &Cursor, role: &Role) -> Result<Vec<Manifest>> {
        let Some(token) = role.demotion_token() else { return Ok(Vec::new()) };
        let succeeds = |backup: &&Manifest| {
            backup.cluster_id != cursor.cluster_id
                && backup.snapshots.first().is_some_and(|first| first.succeeds == Some(token))
        };
        Ok(self.backups.of_all_clusters()?.iter().filter(succeeds).cloned().collect())
    }

    /// Fails if a cluster other than this standby has taken over from the source.
    fn check_no_other_successor(
        &mut self,
        standby: &Partitions<'_>,
        demotion: &Demotion,
    ) -> Result<()> {
        let backups = &demotion.successor_backups;
        let has_backup = |id| backups.iter().any(|backup| is_backup_of(backup, id));
        if has_backup(standby.cluster_id) {
            return Err(Error::Refused(
                "a cluster with this standby's id has already taken over from the source, and its \
                 backups have later writes: restore one of those backups"
                    .into(),
            ));
        }

        let successor = match (demotion.role.successor(), backups.last()) {
            (Some(named), _) if named == standby.cluster_id => return Ok(()),
            (Some(named), _) => named,
            (None, Some(backup)) => parse_cluster_id(&backup.cluster_id)?,
            (None, None) => return Ok(()),
        };
        let remedy = if has_backup(successor) {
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

        let standby_id = standby.cluster_id;
        let written = request.write(&*self.repository.store, &cursor.cluster_id, standby_id);
        let problem = written.err().map(|error| {
            format!(
                "the standby cannot ask its source to hand over, so either allow it to write to \
                 the store, or run `flin cluster demote --to {standby_id}` on the source: {error}"
            )
        });
        self.sent_request = Some(SentRequest { request, problem });
    }
}

fn first_source_role(partitions: &Partitions<'_>) -> Result<Role> {
    source_role(&partitions.send(FIRST_PARTITION, StandbyWrite::Inquire)?)
}

/// Returns the progress that the source's partitions have recorded, given that the first of them
/// was just found to have the role `first`.
fn progress(partitions: &Partitions<'_>, first: &Role) -> Result<Switchover> {
    let is_demoted = |role: &Role| role.demotion_token().is_some();

    // A promotion can wait a long time for the demotion, so spare the other partitions until then.
    if !is_demoted(first) {
        return Ok(Switchover::AwaitsDemotion);
    }

    // Another follower may have advanced the standby to a different demotion in the meantime.
    let roles = partitions.inquire()?.iter().map(source_role).collect::<Result<Vec<_>>>()?;
    if roles[0].demotion_token() != first.demotion_token() || !roles.iter().all(is_demoted) {
        return Ok(Switchover::AwaitsDemotion);
    }

    let has_consent = roles.iter().all(|role| role.successor() == Some(partitions.cluster_id));
    Ok(if has_consent { Switchover::Ready } else { Switchover::AwaitsConsent })
}

fn is_backup_of(backup: &Manifest, cluster: ClusterId) -> bool {
    backup.cluster_id == cluster.to_string()
}
