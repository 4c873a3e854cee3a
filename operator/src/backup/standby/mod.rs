//! Handles `spec.standby` as a step of the pass over a FlinCluster.
//!
//! A single Deployment first runs `flin backup restore --follow` and later `flin backup promote`.
//! The nodes store the state of both commands and never discard data that is in use. A lost or
//! stale status is therefore harmless, because the pod reports the actual state again.

mod report;

use flin_crds::StandbyPhase::{Following, Loading, Pending, Promoted, Promoting};
use flin_crds::{
    BackupStore, BootstrapPhase, Demotion, FlinCluster, Promotion, StandbySpec, StandbyStatus,
    TransferProgress,
};
use k8s_openapi::api::apps::v1::Deployment;

use super::cluster_step::ClusterStep;
use super::deployment::{current_pod, deployment, diagnose};
use super::fingerprint::fingerprint;
use super::job::{PERMANENT_FAILURES, Result};
use super::pod::{PodBuilder, Scratch, Task, short_hash, unique_name};
use super::{ClientBlock, guards, output};
use crate::nodes::Role;
use crate::observe::{Observed, read};
use crate::plan::{DesiredState, FollowerState, Mode, Standby};
use report::Report;

const REMOVED_MESSAGE: &str = "spec.standby was removed before a promotion, so the cluster neither \
    follows nor serves clients: add it again, with `promote` to serve clients, or delete the \
    cluster";

/// Returns whether the Services of a new standby still keep clients away.
pub(crate) fn blocks_clients(state: &DesiredState, observed: &Observed) -> bool {
    let is_loading = state.standby.as_ref().is_some_and(|standby| standby.status.phase == Loading);
    is_loading && is_new(state, observed)
}

fn is_new(state: &DesiredState, observed: &Observed) -> bool {
    state.bootstrap.phase == BootstrapPhase::Forming
        || ClientBlock::UNTIL_LOADED.is_observed(observed)
}

/// Runs or stops the cluster's follower Deployment, and returns the state of the standby.
pub(crate) async fn reconcile(step: ClusterStep<'_>) -> Result<Option<Standby>> {
    let ClusterStep { applier, cluster, state, observed } = step;
    let prior = cluster.status.as_ref().and_then(|status| status.standby.as_ref());
    let spec = cluster.spec.standby.as_ref();
    let role = observed.role();
    if (prior, spec) == (None, None) && role != Some(Role::Standby) {
        return Ok(None);
    }

    let running = read::<Deployment>(step.source(), name(cluster)).await?;
    let status = current_status(step, prior);
    let serves = role == Some(Role::Primary) && !is_new(state, observed);

    let status = match (spec, status.phase, state.mode) {
        (_, _, Mode::Paused) => return Ok(Some(silent(status))),
        // Keep the status until the nodes report the promotion, or it would look abandoned.
        (None, Promoted, _) if role == Some(Role::Standby) => Some(status),
        (None, Pending | Promoted, _) => None,
        (None, ..) if serves || state.bootstrap.phase == BootstrapPhase::Forming => None,
        (None, ..) => Some(with_problem(status, REMOVED_MESSAGE)),
        (Some(_), Promoted, _) | (Some(_), _, Mode::Hibernated) => Some(status),
        (Some(spec), ..) => return follow(step, spec, running.as_ref(), status).await.map(Some),
    };

    // None of the cases that reach this point needs a follower.
    if let Some(running) = running {
        applier.delete_observed::<Deployment>(&running.metadata).await?;
    }
    Ok(status.map(silent))
}

/// Returns the prior status, corrected by the role that the nodes report.
fn current_status(step: ClusterStep<'_>, prior: Option<&StandbyStatus>) -> StandbyStatus {
    let ClusterStep { cluster, state, observed, .. } = step;
    let role = observed.role();
    let is_new = is_new(state, observed);

    // A promoted cluster becomes a standby again only after it has in turn been demoted.
    let is_demoted = match state.demotion {
        Some(demotion) => demotion == Demotion::Complete,
        None => role == Some(Role::Demoted),
    };
    let follows_again = is_demoted && cluster.wants_to_follow();
    let kept = prior.filter(|prior| prior.phase != Promoted || !follows_again);
    let mut status = kept.cloned().unwrap_or_default();

    status.phase = match (status.phase, role) {
        (Pending, _) if is_new => Loading,
        (Pending, Some(Role::Standby)) => Loading,
        (Loading, Some(Role::Primary)) if !is_new => Pending,
        (phase, _) => phase,
    };
    status
}

fn name(cluster: &FlinCluster) -> String {
    unique_name(cluster, "-standby")
}

/// Returns the pod builder once the follower can start, or otherwise what the follower is waiting
/// for.
fn pod_builder(step: ClusterStep<'_>) -> Result<PodBuilder, &'static str> {
    const FORMING: &str = "waiting until the cluster is formed";
    let ClusterStep { cluster, state, .. } = step;
    if state.bootstrap.phase == BootstrapPhase::Forming || cluster.is_restoring() {
        return Err(FORMING);
    }

    // The feature level is 0 until the nodes have reported that the cluster is formed.
    if state.upgrade.status.feature_level == 0 {
        return Err(FORMING);
    }
    step.pod_builder().ok_or(FORMING)
}

async fn follow(
    step: ClusterStep<'_>,
    spec: &StandbySpec,
    running: Option<&Deployment>,
    mut status: StandbyStatus,
) -> Result<Standby> {
    let client = step.applier.client;
    let cluster = step.cluster;
    let name = name(step.cluster);
    let pods = match pod_builder(step) {
        Ok(pods) => pods,
        Err(waiting) => return Ok(silent(StandbyStatus { message: waiting.to_owned(), ..status })),
    };
    let patch = match guards::parse(spec.pod_template.as_ref()) {
        Ok(patch) => patch,
        Err(invalid) => return Ok(silent(with_problem(status, format!("spec.standby.{invalid}")))),
    };

    // A promotion normally waits for the follower to report data. Without the store there may never
    // be a report, so `flin` then checks for itself that the standby has data.
    let is_standby = step.observed.role() == Some(Role::Standby);
    let is_promotable =
        matches!(status.phase, Following | Promoting) || (spec.skips_store() && is_standby);
    // A cluster that should reject clients must not open, even briefly. A rollback can bring back
    // `demoted` together with the `promote` of an earlier switchover.
    let promotion = spec.promote.filter(|_| is_promotable && !cluster.spec.demoted);
    if promotion.is_some() {
        status.phase = Promoting;
    }

    let no_store = BackupStore::default();
    let (store, arguments) = match promotion {
        Some(_) if spec.skips_store() => {
            (&no_store, ["promote", "--force", "--skip-store"].map(str::to_owned).into())
        }
        _ => (&spec.store, arguments(spec, promotion)),
    };

    // Include the arguments in the fingerprint, because only a report from a pod with the current
    // arguments proves that a promotion was cancelled.
    let fingerprint = fingerprint(client, cluster, store).await?.unwrap_or_default();
    let fingerprint = format!("{fingerprint}-{}", short_hash(&arguments.join(" ")));
    let task = Task {
        name: &name,
        store,
        arguments,
        patch: patch.as_ref(),
        scratch: Some(Scratch { claim_name: None, size: spec.scratch_size.as_ref() }),
    };
    let desired = deployment(cluster, &pods, task, &fingerprint)?;
    if let Err(error) = step.applier.apply(&desired, running).await {
        return Ok(silent(with_problem(status, error.refusal().ok_or(error)?)));
    }

    let all = output::pods(step.source(), &name).await?;
    let pod = current_pod(&all, &fingerprint);
    let result = pod.and_then(output::result::<Report>).filter(|report| report.promoted);
    let report = match result {
        None => output::last_report::<Report>(client, pod).await,
        result => result,
    };
    if let Some(report) = report {
        let mut status = report.into_status(status, promotion);
        if status.phase == Following && spec.promote.is_some() && cluster.spec.demoted {
            status.message += "; spec.standby.promote has no effect while spec.demoted is set";
        }
        return Ok(Standby { status, follower: FollowerState::Reporting });
    }

    if let Some(done) = output::last_report::<TransferProgress>(client, pod).await {
        let all = done.partitions;
        let done = done.partitions_done;
        let message = format!("reading a full backup: {done} of {all} partitions");
        let phase = if promotion.is_some() { Promoting } else { Loading };
        let status =
            StandbyStatus { phase, message, problem: None, followed_until: None, ..status };
        return Ok(Standby { status, follower: FollowerState::Reporting });
    }

    let Some(problem) = diagnose(client, running, pod).await else {
        let message = format!("waiting for Deployment {name}");
        return Ok(silent(StandbyStatus { message, ..status }));
    };

    let message = format!("Deployment {name} cannot run: {problem}; {}", remedy(spec, promotion));
    let status = StandbyStatus { message, problem: Some(problem), ..status };
    let exit_code = pod.and_then(output::exit_code);
    Ok(match exit_code.is_some_and(|code| PERMANENT_FAILURES.contains(&code)) {
        true => Standby { status, follower: FollowerState::Failed },
        false => silent(status),
    })
}

fn arguments(spec: &StandbySpec, promotion: Option<Promotion>) -> Vec<String> {
    let words: &[&str] = match promotion {
        None => &["restore", "--follow"],
        Some(Promotion::Planned) => &["promote"],
        Some(Promotion::Forced) => &["promote", "--force"],
    };
    let source = spec.cluster_id.iter().map(|id| format!("--cluster-id={id}"));
    words.iter().map(|word| (*word).to_owned()).chain(source).collect()
}

/// Returns what to do about a pod that fails or does not start. The operator never skips the store
/// on its own, because that loses the writes that are only in the archive.
fn remedy(spec: &StandbySpec, promotion: Option<Promotion>) -> &'static str {
    match promotion {
        Some(Promotion::Forced) if !spec.skips_store() => {
            "the promotion continues once this is corrected. To promote now and lose the archived \
             writes that the standby has not applied, set spec.standby.skipStore"
        }
        _ => "the standby keeps its data, and continues once this is corrected",
    }
}

/// Returns the state of a standby whose pod has not reported.
fn silent(status: StandbyStatus) -> Standby {
    Standby { status, follower: FollowerState::Silent }
}

fn with_problem(status: StandbyStatus, problem: impl Into<String>) -> StandbyStatus {
    let problem = problem.into();
    StandbyStatus { message: problem.clone(), problem: Some(problem), ..status }
}
