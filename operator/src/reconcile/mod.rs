//! Reconciles a FlinCluster by validating it, observing it, planning and carrying out the plan.
//! Only this module calls those steps. The decisions are made in [`crate::plan`].
//!
//! When the API server rejects a write, the outcome depends on what the pass can still do without
//! that write:
//!
//! | Rejected write | What the pass does |
//! |---|---|
//! | A changed spec, in the dry run | Continues with the last valid spec ([`pass`]) |
//! | A certificate | Keeps the old certificate and explains why in the TLS condition ([`security`]) |
//! | One of the cluster's objects | Holds rollouts, but continues with the budget, healing and the status ([`Pass::apply_state`]) |
//! | Anything that later steps need | Records the reason in the status, then fails ([`report_rejection`]) |

mod actions;
mod annotations;
mod claims;
mod deadline;
mod deletion_guard;
mod demotion;
mod dry_run;
mod leader_service;
mod monitoring;
mod preflight;
mod requeue;
mod security;
mod status_writer;

pub use deadline::Failures;
pub(crate) use deadline::{requeue_after_error, run_with_deadline};
pub(crate) use deletion_guard::guarded_client;
pub(crate) use status_writer::{publish, replace_status, write_error};

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_crds::names::OPERATOR;
use flin_crds::{BootstrapPhase, FlinCluster};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::runtime::events::{Recorder, Reporter};
use kube::{Client, ResourceExt};
use tracing::{info, warn};

use crate::apply::{self, Applier, NormalizationCache};
use crate::backup::{ClientBlock, ClusterStep, restore, standby};
use crate::cache::ResponseCache;
use crate::desired::{DesiredObjects, desired_objects, secret};
use crate::error_chain::error_chain;
use crate::failpoint::{Failpoint, Failpoints};
use crate::metrics::Metrics;
use crate::nodes::Nodes;
use crate::observe::{self, Observed, Source, observe};
use crate::plan::{DesiredState, Mode, NewClusterId, Plan, exposure, plan};
use crate::rejection::Rejection;
use crate::requests;
use crate::status::{self, StatusInput};
use crate::validate::{Defaults, ValidatedCluster, last_valid, validate};
use requeue::{REQUEUE_CHANGING, REQUEUE_HEALTHY, REQUEUE_UNHEALTHY, requeue_delay};

/// The maximum number of planning rounds in one pass.
const PLANS_MAX: usize = 8;

/// The state shared by all reconcile passes for FlinClusters.
#[derive(Clone)]
pub struct Context {
    /// The API server client.
    pub client: Client,
    /// The client for calls to nodes.
    pub nodes: Arc<dyn Nodes>,
    /// The defaults from the operator's settings.
    pub defaults: Defaults,
    /// The operator's metrics.
    pub metrics: Arc<Metrics>,
    /// The changes that the API server is known to make to objects when it stores them.
    pub normalization: NormalizationCache,
    /// The API server's most recent responses for each cluster's objects.
    pub cache: ResponseCache,
    /// The number of consecutive failures for each cluster.
    pub failures: Failures,
    /// The enabled failpoints.
    pub failpoints: Failpoints,
    /// The labels for PodMonitors, or `None` if clusters should not get a PodMonitor.
    pub pod_monitor_labels: Option<BTreeMap<String, String>>,
    recorder: Recorder,
}

impl Context {
    /// Creates the context for a newly started operator.
    pub fn new(
        client: Client,
        nodes: Arc<dyn Nodes>,
        defaults: Defaults,
        metrics: Arc<Metrics>,
        pod_name: String,
        failpoints: Failpoints,
    ) -> Self {
        let reporter = Reporter { controller: OPERATOR.to_owned(), instance: Some(pod_name) };
        Self {
            recorder: Recorder::new(client.clone(), reporter),
            client,
            nodes,
            defaults,
            metrics,
            normalization: NormalizationCache::default(),
            cache: ResponseCache::default(),
            failures: Failures::default(),
            failpoints,
            pod_monitor_labels: None,
        }
    }

    pub(crate) fn applier(&self) -> Applier<'_> {
        Applier {
            client: &self.client,
            normalization: &self.normalization,
            metrics: &self.metrics,
            is_dry_run: false,
        }
    }
}

/// The result of a pass or of one of its steps.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why a pass failed. The next pass starts from the beginning, which is safe because all
/// steps are idempotent.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An object could not be read.
    #[error(transparent)]
    Observe(#[from] observe::Error),
    /// An object could not be written.
    #[error(transparent)]
    Apply(#[from] apply::Error),
    /// The Job of a backup or restore could not be read or written.
    #[error(transparent)]
    Job(#[from] restore::Error),
    /// A pod could not be deleted.
    #[error("delete pod {pod}")]
    Delete {
        /// The pod's name.
        pod: String,
        /// The underlying error.
        source: Box<kube::Error>,
    },
    /// One of the operator's Secrets could not be read or written.
    #[error(transparent)]
    Secret(#[from] crate::secrets::Error),
    /// A certificate could not be issued.
    #[error("issue a certificate")]
    Certificate(#[from] flin_tls::Error),
    /// A resource's finalizers could not be changed.
    #[error("write the finalizers")]
    Finalizers(#[source] Box<kube::Error>),
    /// The status could not be written.
    #[error("write the status")]
    Status(#[source] Box<kube::Error>),
    /// The spec cannot be applied to the cluster's current objects.
    #[error("the spec was rejected: {}", .0.message())]
    SpecRejected(Box<Rejection>),
    /// The object was changed during the pass.
    #[error("the object was changed during the pass")]
    Conflict,
    /// The operating system could not provide random bytes for an id or password.
    #[error("get random bytes")]
    Randomness(#[from] getrandom::Error),
    /// The pass exceeded its deadline.
    #[error("the pass took longer than {} s", deadline::PASS_TIMEOUT.as_secs())]
    TimedOut,
    /// The pass planned [`PLANS_MAX`] times without finishing, which indicates a bug in the
    /// operator.
    #[error("the pass planned {PLANS_MAX} times without finishing")]
    TooManyPlans,
}

impl Error {
    /// Returns the API server's message if it rejected a write.
    fn refusal(&self) -> Option<String> {
        match self {
            Self::Apply(error) | Self::Job(restore::Error::Apply(error)) => error.refusal(),
            Self::Secret(crate::secrets::Error::Request(_, error)) => requests::refusal(error),
            _ => None,
        }
    }
}

/// Reconciles a cluster within a deadline and returns when to reconcile it next.
///
/// # Errors
/// Returns an [`Error`], after which the controller schedules the next attempt.
pub async fn reconcile(cluster: Arc<FlinCluster>, context: Arc<Context>) -> Result<Action> {
    let pass = Box::pin(pass(&cluster, &context));
    run_with_deadline(&*cluster, &context.metrics, &context.failures, pass).await
}

/// Works like [`reconcile`], for a caller that reports its watch events to [`Context::cache`]. An
/// idle cluster then needs only a dry run.
///
/// # Errors
/// Returns the same errors as [`reconcile`].
pub async fn reconcile_watched(cluster: Arc<FlinCluster>, context: Arc<Context>) -> Result<Action> {
    let passes = async {
        if let Some(result) = dry_run::run(&cluster, &context).await {
            return result;
        }

        let namespace = cluster.namespace().unwrap_or_default();
        let name = cluster.name_any();
        let client = context.cache.recording_client(&context.client, &namespace, &name);
        Box::pin(pass(&cluster, &Context { client, ..Context::clone(&context) })).await
    };
    run_with_deadline(&*cluster, &context.metrics, &context.failures, passes).await
}

async fn pass(cluster: &FlinCluster, context: &Context) -> Result<Action> {
    if cluster.metadata.deletion_timestamp.is_some() {
        // The garbage collector deletes the cluster's objects.
        return Ok(Action::await_change());
    }

    let context = &Context { client: guarded_client(&context.client, cluster), ..context.clone() };
    let rejection = match validate(cluster, &context.defaults) {
        Ok(validated) => match Box::pin(converge(cluster, validated, context)).await {
            Err(Error::SpecRejected(rejection)) => *rejection,
            result => return result,
        },
        Err(invalid) => Rejection::InvalidSpec(invalid.to_string()),
    };

    // The spec was rejected, so keep managing the cluster with its last valid spec, if it has one.
    if let Some(earlier) = last_valid(cluster, &context.defaults, rejection.clone()) {
        return Box::pin(converge(cluster, earlier, context)).await;
    }

    status_writer::update(context, cluster, status::rejected(status_input(cluster), &rejection))
        .await?;
    leader_service::select_all_pods(context.applier(), cluster).await?;
    Ok(Action::requeue(REQUEUE_HEALTHY))
}

/// Moves the cluster towards the state that a valid spec describes.
async fn converge(
    cluster: &FlinCluster,
    mut validated: ValidatedCluster,
    context: &Context,
) -> Result<Action> {
    let mut observed = observe(&context.client, context.nodes.as_ref(), &validated).await?;
    if let Some(rejection) = exposure::check(cluster, &validated, &observed) {
        return Err(Error::SpecRejected(Box::new(rejection)));
    }

    let mut cluster = cluster.clone();
    let new_id = NewClusterId::generate()?;
    let now = Timestamp::now();

    // Recording the bootstrap or sending commands changes the inputs, so plan again after each.
    for _ in 0..PLANS_MAX {
        match plan(&validated, &observed, &new_id, now) {
            Plan::Blocked(blocker) => {
                let status = status::blocked(status_input(&cluster), &validated, &blocker);
                status_writer::update(context, &cluster, status).await?;
                leader_service::select_all_pods(context.applier(), &cluster).await?;
                return Ok(Action::requeue(REQUEUE_UNHEALTHY));
            }
            Plan::RecordBootstrap(bootstrap) => {
                info!(cluster = %validated.name, id = %bootstrap.cluster_id,
                      phase = ?bootstrap.phase, "recording the bootstrap");
                let failpoint = match bootstrap.phase {
                    BootstrapPhase::Forming => Failpoint::AfterBirth,
                    BootstrapPhase::Formed => Failpoint::AfterFormed,
                };

                cluster = status_writer::record_bootstrap(context, &cluster, bootstrap).await?;
                context.failpoints.reach(failpoint);
                validated.bootstrap =
                    cluster.status.as_ref().and_then(|status| status.bootstrap.clone());
            }
            Plan::Discard(abandoned) => {
                claims::discard(context.applier(), &abandoned).await?;
                return Ok(Action::requeue(REQUEUE_CHANGING));
            }
            Plan::Apply(mut state) => {
                let object = &cluster;
                let cluster = &validated;
                Pass { context, object, cluster, observed: &observed }.preflight(&state).await?;

                let plan_again = confirm_formed(context, &state, &mut observed).await
                    || actions::send_commands(context, cluster, &mut state, &mut observed).await;
                if !plan_again {
                    let pass = Pass { context, object, cluster, observed: &observed };
                    return report_rejection(context, object, pass.apply_state(*state).await).await;
                }
            }
        }
    }
    Err(Error::TooManyPlans)
}

/// Tells the nodes that their cluster is recorded as formed, if the plan calls for that. Returns
/// whether they confirmed it, in which case the caller must plan again. If the call fails, the pass
/// continues and the next pass retries it.
async fn confirm_formed(context: &Context, state: &DesiredState, observed: &mut Observed) -> bool {
    let cluster_id = &state.bootstrap.cluster_id;
    let endpoint = observed.endpoint(cluster_id).filter(|_| state.needs_confirmation);
    let Some(endpoint) = endpoint else { return false };

    match context.nodes.confirm_formed(&endpoint).await {
        Ok(()) => {
            info!(%cluster_id, "told the nodes that the cluster is formed");
            context.failpoints.reach(Failpoint::AfterConfirm);
            if let Some(report) = &mut observed.report {
                report.formed = true;
            }
            true
        }
        Err(error) => {
            warn!(
                %cluster_id,
                error = %error_chain(&error),
                "cannot tell the nodes that the cluster is formed"
            );
            false
        }
    }
}

/// A pass that has observed its cluster and is carrying out the plan.
#[derive(Clone, Copy)]
struct Pass<'a> {
    context: &'a Context,
    object: &'a FlinCluster,
    cluster: &'a ValidatedCluster,
    observed: &'a Observed,
}

impl Pass<'_> {
    fn applier(&self) -> Applier<'_> {
        self.context.applier()
    }

    fn source(&self) -> Source<'_> {
        (&self.context.client, &self.cluster.namespace)
    }

    fn backup_step<'a>(&'a self, state: &'a DesiredState) -> ClusterStep<'a> {
        let Self { object, observed, .. } = *self;
        ClusterStep { applier: self.applier(), cluster: object, state, observed }
    }

    /// Applies the objects, restarts a pod if planned, and writes the status.
    async fn apply_state(&self, mut state: DesiredState) -> Result<Action> {
        let Self { context, object, cluster, observed } = *self;

        // Write the Secrets first, because the desired objects depend on their state.
        if state.generate_passwords {
            self.applier().create_secret(&secret(cluster)?).await?;
            context.failpoints.reach(Failpoint::AfterSecret);
        }
        let tls = self.secure(&mut state).await?;

        state.restore = restore::reconcile(self.backup_step(&state)).await?;
        state.demotion = self.demotion(&mut state).await;
        state.standby = standby::reconcile(self.backup_step(&state)).await?;

        // Build the objects, and keep clients away until the cluster has its initial data.
        let mut objects = desired_objects(cluster, &state).map_err(apply::Error::from)?;
        if state.restore.as_ref().is_some_and(|restore| restore.blocks_clients) {
            ClientBlock::UNTIL_RESTORED.apply(&mut objects);
        } else if standby::blocks_clients(&state, observed) {
            ClientBlock::UNTIL_LOADED.apply(&mut objects);
        }

        let writes = match self.write_objects(&mut state, &objects).await {
            Ok(writes) => {
                self.trigger_apply_failpoints(&objects);
                writes
            }
            // If an object is rejected, still update the disruption budget and the status.
            Err(error) => {
                let message = error.refusal().ok_or(error)?;
                state.rejections.insert(0, Rejection::ByKubernetes(message));
                state.rollout.abandon(&cluster.recorded.rollout, &observed.pods);
                let budget = observed.disruption_budget.as_ref();
                if let Err(error) = self.applier().apply(&objects.disruption_budget, budget).await {
                    error.refusal().ok_or(error)?;
                }
                0
            }
        };

        self.apply_maintenance(&mut state).await;
        self.act_on_pod(&mut state).await?;

        let mut status = status::applied(status_input(object), cluster, &state, observed);
        tls.report(&mut status, status_input(object));
        self.reconcile_pod_monitor(&state, &tls).await;

        // Choose the next delay and failpoint before the status is consumed by the write.
        let is_changing = writes > 0 || (tls.is_loading() && observed.ready() > 0);
        let waits_for_pods = observed.statefulset.is_some()
            && observed.pods.is_empty()
            && state.rejections.is_empty()
            && state.passwords_problem.is_none()
            && !object.is_restoring();
        let delay = requeue_delay(&status, is_changing, waits_for_pods, Timestamp::now());
        let recorded_step = actions::recorded_step(&cluster.recorded, &status);

        status_writer::update(context, object, status).await?;
        if let Some(failpoint) = recorded_step {
            context.failpoints.reach(failpoint);
        }
        self.record_identity(&state.bootstrap).await?;
        Ok(Action::requeue(delay))
    }

    /// Writes the objects and the volume claims. Returns the number of objects that differed.
    async fn write_objects(
        &self,
        state: &mut DesiredState,
        objects: &DesiredObjects,
    ) -> apply::Result<usize> {
        let applier = self.applier();
        let observed = self.observed;

        // The leader Service and the claim metadata are kept up to date even while paused.
        let desired = objects.leader_service.as_ref();
        let found = observed.leader_service.as_ref();
        let has_new_leader = leader_service::write(applier, desired, found).await?;
        self.update_claim_metadata(state).await?;
        if state.mode == Mode::Paused {
            let budget = observed.disruption_budget.as_ref();
            return applier.apply(&objects.disruption_budget, budget).await.map(usize::from);
        }

        self.create_claims(state).await?;
        let writes = applier.apply_all(objects, observed).await?;
        self.check_held_rollout(state, objects).await?;
        self.update_claims(state).await?;
        self.notify_pods(state).await?;
        self.wake_statefulset().await?;
        Ok(writes + usize::from(has_new_leader))
    }
}

/// If the API server rejected a write that the rest of the pass needs, records the reason in the
/// status. The pass still fails.
async fn report_rejection(
    context: &Context,
    cluster: &FlinCluster,
    result: Result<Action>,
) -> Result<Action> {
    if let Some(message) = result.as_ref().err().and_then(Error::refusal) {
        let status = status::rejected(status_input(cluster), &Rejection::ByKubernetes(message));
        status_writer::update(context, cluster, status).await?;
    }
    result
}

fn status_input(cluster: &FlinCluster) -> StatusInput<'_> {
    StatusInput {
        prior: cluster.status.as_ref(),
        generation: cluster.metadata.generation,
        now: Timestamp::now(),
    }
}
