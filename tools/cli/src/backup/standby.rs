//! The `flin backup restore --follow` and `flin backup promote` commands. Both are blocking.

use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use flin_backup::{Error, Follower, GrpcCluster, Round};
use jiff::Timestamp;

use super::job::BackupJob;
use super::report::{Report, Standby, rfc_3339};
use crate::connection::AuthInterceptor;
use crate::failure::{Failure, Result};
use crate::output::print_item;

/// The pause after a poll that found nothing new. Each poll lists three directories in the store.
const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// The shorter idle pause used during a planned switchover, while clients are waiting.
const SWITCHOVER_PAUSE: Duration = Duration::from_millis(250);
/// The pause after an error. It is long because detecting a gap requires reading the log up to the
/// gap.
const ERROR_PAUSE: Duration = Duration::from_secs(10);
/// How long a forced promotion waits for the store's first response.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

type Cluster = GrpcCluster<AuthInterceptor>;

impl BackupJob {
    pub fn follow(&self, scratch: &Path) -> Result<Report> {
        let cluster = self.connect()?;
        let mut follower = self.follower(&cluster, scratch);
        let result = self.follow_until(&mut follower, &cluster, IDLE_PAUSE, |_| Ok(false));
        match result {
            Err(Failure::Backup(Error::Cancelled)) => Ok(Report::Standby(state(&follower, None))),
            result => result.and_then(|()| promoted(&mut follower)),
        }
    }

    pub fn promote(&self, is_forced: bool, scratch: &Path) -> Result<Report> {
        let cluster = self.connect()?;
        let started_ms = Timestamp::now().as_millisecond().unsigned_abs();
        let mut follower = self.follower(&cluster, scratch);
        if follower.has_begun_promotion()? {
            return promoted(&mut follower);
        }

        if is_forced {
            match self.probe_store().and_then(|()| follower.catch_up(started_ms)) {
                Err(Error::Cancelled) => return Err(Error::Cancelled.into()),
                Err(error) => eprintln!(
                    "flin: {error}; continuing with the standby's current \
                    data"
                ),
                Ok(()) => {}
            }
            if follower.recover().is_err() || follower.moment().is_none() {
                eprintln!("waiting until the standby has loaded a complete backup");
                let has_moment = |follower: &Follower<'_>| Ok(follower.moment().is_some());
                self.follow_until(&mut follower, &cluster, IDLE_PAUSE, has_moment)?;
            }
        } else {
            eprintln!("waiting for the source's demotion to appear in the archive");
            let has_demotion = |follower: &Follower<'_>| follower.has_demotion(started_ms);
            self.follow_until(&mut follower, &cluster, SWITCHOVER_PAUSE, has_demotion)?;
        }
        promoted(&mut follower)
    }

    fn follower<'a>(&'a self, cluster: &'a Cluster, scratch: &'a Path) -> Follower<'a> {
        let source = self.options.cluster_id.clone();
        let user = self.target.user().map(str::to_owned);
        Follower::new(&self.repository, source, (cluster, user), scratch)
    }

    /// Runs rounds and prints each state change, until `is_done` returns true or another process
    /// promotes the standby.
    fn follow_until(
        &self,
        follower: &mut Follower<'_>,
        cluster: &Cluster,
        idle_pause: Duration,
        is_done: impl Fn(&Follower<'_>) -> flin_backup::Result<bool>,
    ) -> Result<()> {
        let mut shown = None;
        let mut show = |state: Standby| match shown.replace(state.clone()) {
            Some(before) if before == state => Ok(()),
            _ => print_item(&Report::Standby(state), self.output),
        };
        // Show the state now, because the first round may wait minutes for an unreachable store.
        if follower.recover().is_ok() {
            show(state(follower, None))?;
        }

        loop {
            let round = follower.round().and_then(|round| match round {
                Round::Advanced | Round::Idle if is_done(follower)? => Ok(Round::Promoted),
                round => Ok(round),
            });
            let (pause, problem) = match round {
                Ok(Round::Promoted) => return Ok(()),
                Ok(Round::Advanced) => (Duration::ZERO, None),
                Ok(Round::Idle) => (idle_pause, None),
                // Exit, because the current secrets are only loaded when the process starts.
                Err(error @ (Error::Cancelled | Error::Denied(_))) => return Err(error.into()),
                Err(error @ Error::Unavailable(_)) => {
                    self.reconnect(cluster)?;
                    (idle_pause, Some(error))
                }
                Err(error) => (ERROR_PAUSE, Some(error)),
            };
            show(state(follower, problem.as_ref()))?;
            self.repository.progress.pause(pause)?;
        }
    }

    /// Checks that the store responds in time. The store client retries a request for minutes, so
    /// the request runs on a separate thread that may outlive this call.
    fn probe_store(&self) -> flin_backup::Result<()> {
        let store = self.repository.store.clone();
        let (sender, answer) = sync_channel(1);
        thread::spawn(move || sender.send(store.list("").map(drop)));
        let away = || Error::Storage { act: "read the store".into(), reason: "no answer".into() };
        answer.recv_timeout(STORE_TIMEOUT).unwrap_or_else(|_| Err(away()))
    }
}

fn promoted(follower: &mut Follower<'_>) -> Result<Report> {
    let moment = follower.promote()?;
    let source = Some(moment.cluster_id);
    let data_time = Some(rfc_3339(moment.time_ms));
    Ok(Report::Standby(Standby { promoted: true, source, data_time, ..state(follower, None) }))
}

fn state(follower: &Follower<'_>, error: Option<&Error>) -> Standby {
    let refused = follower.refused_users().first();
    let refused = refused.map(|(name, reason)| format!("the user {name} is missing: {reason}"));
    Standby {
        promoted: false,
        source: follower.moment().map(|moment| moment.cluster_id.clone()),
        data_time: follower.moment().map(|moment| rfc_3339(moment.time_ms)),
        problem: error.map(Error::to_string).or(refused),
        reloaded_because: follower.reloaded_because().map(str::to_owned),
    }
}
