//! Handles `spec.standby` as a step of the pass over a FlinCluster.
//!
//! A single Deployment first runs `flin backup restore --follow` and later `flin backup promote`.
//! The nodes store the state of both commands and never discard data that is in use. A lost or
//! stale status is therefore harmless, because the pod reports the actual state again.

use flin_crds::StandbyPhase::{Following, Loading, Pending, Promoted, Promoting};
use flin_crds::{
    BootstrapPhase, Demotion, FlinCluster, Promotion, StandbySpec, StandbyStatus, TransferProgress,
};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;

use super::cluster_step::ClusterStep;
use super::deployment::{current_pod, deployment, diagnose};
use super::fingerprint::fingerprint;
use super::job::Result;
use super::pod::{PodBuilder, Scratch, Task, short_hash, unique_name};
use super::{ClientBlock, guards, output};
use crate::observe::{Observed, read};
use crate::plan::{DesiredState, Mode};

/// The minimum feature level at which a cluster can be a standby or be demoted.
pub(crate) const FEATURE_LEVEL_MIN: i32 = 4;

/// The report that the pod prints after each change and leaves as its result.
#[derive(Deserialize)]
struct Report {
    promoted: bool,
    source: Option<String>,
    data_time: Option<Time>,
    problem: Option<String>,
    reloaded_because: Option<String>,
}

/// Returns whether the Services of a new standby still keep clients away.
pub(crate) fn blocks_clients(state: &DesiredState, observed: &Observed) -> bool {
    state.standby.as_ref().is_some_and(|status| status.phase == Loading) && is_new(state, observed)
}

fn is_new(state: &DesiredState, observed: &Observed) -> bool {
    state.bootstrap.phase == BootstrapPhase::Forming
        || ClientBlock::UNTIL_LOADED.is_observed(observed)
}

/// Runs or stops the cluster's follower Deployment, and returns the standby status.
pub(crate) async fn reconcile(step: ClusterStep<'_>) -> Result<Option<StandbyStatus>> {
    let ClusterStep { applier, cluster, state, observed } = step;
    let prior = cluster.status.as_ref().and_then(|status| status.standby.as_ref());
    let spec = cluster.spec.standby.as_ref();
    if (prior, spec) == (None, None) {
        return Ok(None);
    }

    let running = read::<Deployment>(step.source(), name(cluster)).await?;
    let initial_phase = if is_new(state, observed) { Loading } else { Pending };
    // A promoted cluster becomes a standby again only after it has in turn been demoted.
    let follows_again = state.demotion == Some(Demotion::Complete)
        && spec.is_some_and(|spec| spec.promote.is_none());
    let status = prior.filter(|prior| prior.phase != Promoted || !follows_again).cloned();
    let status =
        status.unwrap_or(StandbyStatus { phase: initial_phase, ..StandbyStatus::default() });

    let status = match (spec, status.phase, state.mode) {
        (_, _, Mode::Paused) => return Ok(Some(status)),
        (None, Pending | Promoted, _) => None,
        (None, ..) if state.bootstrap.phase == BootstrapPhase::Forming => None,
        (None, ..) => Some(with_problem(
            status,
            "spec.standby was removed before a promotion: add it again, or delete the cluster",
        )),
        (Some(_), Promoted, _) | (Some(_), _, Mode::Hibernated) => Some(status),
        (Some(spec), ..) => return follow(step, spec, running.as_ref(), status).await.map(Some),
    };

    // None of the cases that reach this point needs a follower.
    if let Some(running) = running {
        applier.delete_observed::<Deployment>(&running.metadata).await?;
    }
    Ok(status)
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
    if state.upgrade.status.feature_level < FEATURE_LEVEL_MIN {
        return Err("waiting for feature level 4, which needs nodes of version 0.4.0 or later");
    }
    step.pod_builder().ok_or(FORMING)
}

async fn follow(
    step: ClusterStep<'_>,
    spec: &StandbySpec,
    running: Option<&Deployment>,
    mut status: StandbyStatus,
) -> Result<StandbyStatus> {
    let client = step.applier.client;
    let cluster = step.cluster;
    let name = name(step.cluster);
    let pods = match pod_builder(step) {
        Ok(pods) => pods,
        Err(waiting) => return Ok(StandbyStatus { message: waiting.to_owned(), ..status }),
    };
    if let Err(problem) = pods.check_store(&spec.store) {
        return Ok(with_problem(status, problem));
    }
    let patch = match guards::parse(spec.pod_template.as_ref()) {
        Ok(patch) => patch,
        Err(invalid) => return Ok(with_problem(status, format!("spec.standby.{invalid}"))),
    };

    let promotion = spec.promote.filter(|_| matches!(status.phase, Following | Promoting));
    if promotion.is_some() {
        status.phase = Promoting;
    }

    // Include the arguments in the fingerprint, because only a report from a pod with the current
    // arguments proves that a promotion was cancelled.
    let arguments = arguments(spec, promotion);
    let fingerprint = fingerprint(client, cluster, &spec.store).await?.unwrap_or_default();
    let fingerprint = format!("{fingerprint}-{}", short_hash(&arguments.join(" ")));
    let task = Task {
        name: &name,
        store: &spec.store,
        arguments,
        patch: patch.as_ref(),
        scratch: Some(Scratch { claim_name: None, size: spec.scratch_size.as_ref() }),
    };
    let desired = deployment(cluster, &pods, task, &fingerprint)?;
    if let Err(error) = step.applier.apply(&desired, running).await {
        return Ok(with_problem(status, error.refusal().ok_or(error)?));
    }

    let all = output::pods(step.source(), &name).await?;
    let pod = current_pod(&all, &fingerprint);
    let result = pod.and_then(output::result::<Report>).filter(|report| report.promoted);
    let report = match result {
        None => output::last_report::<Report>(client, pod).await,
        result => result,
    };
    if let Some(report) = report {
        return Ok(status_from_report(status, report, promotion));
    }

    if let Some(done) = output::last_report::<TransferProgress>(client, pod).await {
        let all = done.partitions;
        let done = done.partitions_done;
        let message = format!("reading a full backup: {done} of {all} partitions");
        let phase = if promotion.is_some() { Promoting } else { Loading };
        return Ok(StandbyStatus { phase, message, problem: None, followed_until: None, ..status });
    }

    Ok(match diagnose(client, running, pod).await {
        Some(problem) => with_problem(status, problem),
        None => StandbyStatus { message: format!("waiting for Deployment {name}"), ..status },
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

fn status_from_report(
    prior: StandbyStatus,
    report: Report,
    promotion: Option<Promotion>,
) -> StandbyStatus {
    // Truncate to whole seconds, which is all that the status stores.
    let time = report.data_time.and_then(|time| Timestamp::from_second(time.0.as_second()).ok());
    let (phase, message) = match (time, promotion) {
        (Some(time), _) if report.promoted => {
            (Promoted, &*format!("promoted with the data as of {time}"))
        }
        (None, _) if prior.phase == Pending => (Pending, "the cluster keeps its own data"),
        (None, Some(_)) => (Promoting, "the promotion is waiting for a complete backup"),
        (None, None) => (Loading, "the standby cannot be promoted yet"),
        (Some(_), None) => (Following, "the standby can be promoted"),
        (Some(_), Some(Promotion::Planned)) => {
            (Promoting, "waiting for the source's demotion to appear in the archive")
        }
        (Some(_), Some(Promotion::Forced)) => (Promoting, "the standby is being promoted"),
    };

    let mut message = message.to_owned();
    message.extend(report.problem.iter().map(|problem| format!("; {problem}")));
    StandbyStatus {
        phase,
        message,
        problem: report.problem,
        source: report.source.or(prior.source),
        followed_until: time.filter(|_| phase != Promoted).map(Time),
        promoted_as_of: time.filter(|_| phase == Promoted).map(Time),
        reloaded_because: report.reloaded_because.or(prior.reloaded_because),
    }
}

fn with_problem(status: StandbyStatus, problem: impl Into<String>) -> StandbyStatus {
    let problem = problem.into();
    StandbyStatus { message: problem.clone(), problem: Some(problem), ..status }
}
