//! Plans what a reconcile pass does. The plan is a pure function of the spec, the observed state
//! and the time, so every decision can be covered by table-driven tests.

mod advertise;
mod bootstrap;
mod changes;
mod copy;
mod disruptions;
pub mod exposure;
mod input;
mod leader_service;
mod maintenance;
mod mode;
mod ownership;
mod raft_groups;
pub mod rollout;
pub mod scale;
mod standby;
pub mod upgrade;
mod versions;
mod volumes;
mod zones;

pub use advertise::Advertisements;
pub use bootstrap::Abandoned;
pub use disruptions::Disruptions;
pub use leader_service::LeaderSelection;
pub use maintenance::Maintenance;
pub use mode::Mode;
pub use raft_groups::RaftGroupsPlan;
pub use rollout::{PodAction, PodRef, Rollout};
pub use scale::Scale;
pub use standby::{FollowerState, Standby};
pub use upgrade::Upgrade;
pub use volumes::Volumes;
pub use zones::SharedZones;

use flin_crds::{
    Bootstrap, BootstrapPhase, Demotion, Phase, TlsMode, TransferStatus, names, reason,
};
use flin_proto::admin::member::State;
use k8s_openapi::jiff::Timestamp;

use crate::capacity;
use crate::nodes::{AdminCommand, Report};
use crate::not_ready::NotReady;
use crate::observe::{Observed, ObservedPasswords, SecretProblem};
use crate::pod_config::{self, HTTP_AUTH_SETTING, Origin, PodConfig, VolumeTemplate};
use crate::rejection::Rejection;
use crate::validate::{PasswordSource, ValidatedCluster};
use input::PlanInput;
use versions::ImagePlan;

/// The action that a pass takes.
#[derive(Clone, Debug, PartialEq)]
pub enum Plan {
    /// Changes nothing, because a problem must be resolved first.
    Blocked(Blocker),
    /// Writes this bootstrap to the status before doing anything else, then plans again.
    RecordBootstrap(Bootstrap),
    /// Deletes these objects before the cluster is formed again.
    Discard(Box<Abandoned>),
    /// Brings the objects and nodes to the desired state.
    Apply(Box<DesiredState>),
}

impl Plan {
    fn blocked(phase: Phase, reason: &'static str, message: String) -> Self {
        Self::Blocked(Blocker { phase, reason, message })
    }
}

/// The reason why a pass changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// The phase to report in the status.
    pub phase: Phase,
    /// The reason to report in the conditions.
    pub reason: &'static str,
    /// The message to report in the conditions, which tells the user what to do.
    pub message: String,
}

/// The desired state of a cluster's objects and nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredState {
    /// The recorded bootstrap.
    pub bootstrap: Bootstrap,
    /// The phase to write to the bootstrap file. It is `Formed` once the status records that phase
    /// and the nodes have confirmed it.
    pub published_phase: BootstrapPhase,
    /// The pod configuration.
    pub pod_config: PodConfig,
    /// The node image to use if the spec names none.
    pub default_image: String,
    /// Whether the pod configuration has an image that the nodes are allowed to run.
    pub has_image: bool,
    /// The template for the volume claims.
    pub volume: VolumeTemplate,
    /// The StatefulSet's origin.
    pub origin: Origin,
    /// The plan for the number of nodes and replicas.
    pub scale: Scale,
    /// The plan for the number of Raft groups.
    pub raft_groups: RaftGroupsPlan,
    /// The pods that the leader Service selects, or `None` if there is no such Service.
    pub leader_selection: Option<LeaderSelection>,
    /// The plan for restarts.
    pub rollout: Rollout,
    /// The plan for upgrading the nodes.
    pub upgrade: Upgrade,
    /// The state of the restore, which [`crate::backup::restore`] fills in.
    pub restore: Option<Restore>,
    /// The state of `spec.standby`, which the pass fills in.
    pub standby: Option<Standby>,
    /// The state of `spec.demoted`, which the pass fills in.
    pub demotion: Option<Demotion>,
    /// The commands to send to the nodes, in order. The pass plans again once they have taken
    /// effect.
    pub commands: Vec<AdminCommand>,
    /// The spec changes that are rejected.
    pub rejections: Vec<Rejection>,
    /// Whether to tell the nodes that the cluster is recorded as formed. The pass plans again
    /// afterwards.
    pub needs_confirmation: bool,
    /// Whether to create the Secret with random passwords. This only happens if no node has ever
    /// been given other passwords.
    pub generate_passwords: bool,
    /// The nodes' current TLS mode, which may still differ from the spec.
    pub tls_mode: TlsMode,
    /// Whether the client Service includes the HTTP port.
    pub exposes_http: bool,
    /// Why the nodes cannot start with the existing Secret.
    pub passwords_problem: Option<NotReady>,
    /// Which pods may be evicted.
    pub disruptions: Disruptions,
    /// Whether the cluster is paused or hibernated.
    pub mode: Mode,
    /// The plan for node maintenance.
    pub maintenance: Maintenance,
    /// The plan for the volume claims.
    pub volumes: Volumes,
    /// The nodes' external addresses and zones.
    pub advertisements: Advertisements,
    /// Whether the pod template specifies user and group ids.
    pub sets_user_ids: bool,
}

/// The state of `spec.bootstrap.restoreFrom`.
#[derive(Clone, Debug, PartialEq)]
pub struct Restore {
    /// The restore's status.
    pub status: TransferStatus,
    /// Whether the Services should select no node.
    pub blocks_clients: bool,
}

impl DesiredState {
    /// Returns whether the nodes have passwords or will get them in this pass.
    pub fn has_passwords(&self) -> bool {
        self.passwords_problem.is_none()
    }

    /// Returns whether the pass writes the StatefulSet. That requires passwords and an image that
    /// the nodes are allowed to run.
    pub fn writes_statefulset(&self) -> bool {
        self.has_passwords() && self.has_image
    }
}

/// A random UUID, which becomes the cluster's id if the pass bootstraps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewClusterId(pub String);

impl NewClusterId {
    /// Generates a random id.
    ///
    /// # Errors
    /// Fails if the operating system cannot provide random bytes.
    pub fn generate() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)?;

        // Set the version and variant bits of a version 4 UUID.
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let hex = hex::encode(bytes);
        let parts = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]];
        Ok(Self(parts.join("-")))
    }
}

/// Plans a pass over `cluster`, given its `observed` state.
pub fn plan(
    cluster: &ValidatedCluster,
    observed: &Observed,
    new_id: &NewClusterId,
    now: Timestamp,
) -> Plan {
    let report = observed.report.as_ref().filter(|report| cluster.is_formed() && report.formed);
    let input = PlanInput { cluster, observed, report, now };

    if let Some(blocked) = ownership::conflicting_object(input) {
        return blocked;
    }

    // Nothing is created until a bootstrap has been recorded.
    let Some(bootstrap) = &cluster.bootstrap else {
        if cluster.spec.paused {
            let message = "spec.paused is set: nothing will be created".to_owned();
            return Plan::blocked(Phase::Pending, reason::PAUSED, message);
        }
        let blocked = copy::plan_adoption(input);
        return blocked.unwrap_or_else(|| bootstrap::plan(cluster, observed, new_id));
    };

    if let Some(step) = copy::plan(input, bootstrap) {
        return step;
    }
    if bootstrap.phase == BootstrapPhase::Forming
        && !cluster.spec.paused
        && let Some(step) = bootstrap::advance(input, bootstrap, new_id)
    {
        return step;
    }

    // Nodes that are too old may not understand the operator's commands and settings, so their
    // cluster is treated as paused. It may still hibernate, which is the way to upgrade it.
    if versions::unsupported_version(input).is_some() && !cluster.spec.hibernated {
        let mut paused = cluster.clone();
        paused.spec.paused = true;
        let input = PlanInput { cluster: &paused, ..input };
        return Plan::Apply(Box::new(desired_state(input, bootstrap)));
    }

    Plan::Apply(Box::new(desired_state(input, bootstrap)))
}

fn desired_state(input: PlanInput<'_>, bootstrap: &Bootstrap) -> DesiredState {
    let PlanInput { cluster, observed, report, .. } = input;
    let set = observed.statefulset.as_ref();

    // Keep the default image only once the cluster is formed, so that a wrong default can still be
    // corrected before that.
    let kept_image = set.and_then(pod_config::default_image).filter(|_| cluster.is_formed());
    let default_image = kept_image.unwrap_or(&cluster.defaults.node_image);
    let (pod_config, image) = plan_pod_config(input, default_image);
    let volume = set.and_then(VolumeTemplate::of).unwrap_or_else(|| cluster.volume.clone());
    let origin = Origin::of(set, &cluster.volume);
    let mode = Mode::of(cluster, observed);

    let maintenance = maintenance::plan(input);
    let (scale, rollout) =
        changes::plan(input, bootstrap, &pod_config.revision(), &image, &maintenance);
    let volumes = volumes::plan(input, &bootstrap.cluster_id, scale.replicas);
    let is_taking_node_out = rollout.status.current.is_some() || maintenance.node.is_some();
    let raft_groups = raft_groups::plan(input, is_taking_node_out);

    let mut rejections: Vec<_> = volumes.rejection.clone().into_iter().collect();
    rejections.extend(scale.rejection.clone());
    rejections.extend(raft_groups.rejection.clone());
    rejections.extend(image.rejection.clone());
    rejections.extend(cluster.rejection.clone());
    let needs_other_volumes = !cluster.is_formed() && origin.excludes(&cluster.volume);
    rejections.extend(needs_other_volumes.then_some(Rejection::VolumesExist));
    rejections.sort();

    let (generate_passwords, passwords_problem) = check_passwords(input);

    // Below the last release's level, a change may itself be waiting for a higher level, so
    // finalization does not wait for changes.
    let is_idle = versions::is_below_last_release_level(input)
        || !(scale.is_under_way() || rollout.is_under_way() || is_taking_node_out);
    let is_settled = mode == Mode::Active
        && is_idle
        && maintenance.node.is_none()
        && report.is_some_and(is_healthy);
    let upgrade = plan_upgrade(input, &image, is_settled);

    // Finalize first, because the nodes may reject the other commands at the current level.
    let mut commands = Vec::new();
    commands.extend(upgrade.finalize.then_some(AdminCommand::FinalizeUpgrade));
    commands.extend(rebalance_command(input, &rollout));
    commands.extend(raft_groups.command.clone());
    commands.extend(scale.commands.iter().cloned());

    DesiredState {
        restore: None,
        standby: None,
        demotion: None,
        bootstrap: bootstrap.clone(),
        published_phase: bootstrap::published_phase(bootstrap, observed),
        needs_confirmation: bootstrap::needs_confirmation(bootstrap, observed.report.as_ref()),
        default_image: default_image.to_owned(),
        has_image: image.image.is_some(),
        disruptions: disruptions::plan(input, &scale, is_taking_node_out),
        advertisements: advertise::plan(input, scale.replicas),
        leader_selection: leader_service::plan(input, &rollout, &maintenance),
        // If pods have already run with these ids, keep them, because the platform has allowed
        // these ids and the existing files are owned by them.
        sets_user_ids: !cluster.defaults.platform.assigns_user_ids
            || (bootstrap.phase == BootstrapPhase::Formed
                && set.and_then(pod_config::user_id).is_some()),
        exposes_http: exposure::exposes_http(cluster, observed, pod_config.http_auth),
        mode,
        maintenance,
        volumes,
        pod_config,
        volume,
        origin,
        scale,
        raft_groups,
        rollout,
        upgrade,
        commands,
        rejections,
        generate_passwords,
        tls_mode: TlsMode::Off,
        passwords_problem,
    }
}

/// Returns the pod configuration, and the plan that chose its image.
fn plan_pod_config(input: PlanInput<'_>, default_image: &str) -> (PodConfig, ImagePlan) {
    let PlanInput { cluster, observed, .. } = input;
    let set = observed.statefulset.as_ref();
    let mut pod_config = cluster.pod_config.clone();
    pod_config.http_auth = http_auth(cluster, observed);
    if cluster.spec.image.is_none() {
        // If the spec names no image, the nodes keep their current image when the operator is
        // upgraded.
        default_image.clone_into(&mut pod_config.image);
    }
    if let Some(set) = set {
        pod_config.adopt_resource_units(set);
        pod_config.adopt_restart_request(set, &Origin::of(Some(set), &cluster.volume));
    }

    let plan = versions::plan(input, &pod_config.image);
    if let Some(image) = &plan.image {
        pod_config.image.clone_from(image);
    }
    (pod_config, plan)
}

/// Plans the finalization of an upgrade, which also needs enough disk space.
fn plan_upgrade(input: PlanInput<'_>, image: &ImagePlan, is_settled: bool) -> Upgrade {
    let PlanInput { cluster, report, now, .. } = input;
    let mut upgrade = upgrade::plan(&upgrade::Input {
        settings: &cluster.spec.upgrade,
        report: input.report_after_forming(),
        // A user whose image is rejected may want to roll back, which finalizing would rule out.
        is_settled: is_settled && image.rejection.is_none(),
        is_awaited: image.awaits_level,
        prior: &cluster.recorded.upgrade,
        now,
    });

    if upgrade.finalize
        && let Some(shortage) = report.and_then(capacity::shortage_after_upgrade)
    {
        upgrade.finalize = false;
        upgrade.refuse(&format!(
            "replicas would then be spread across zones first, and {shortage}. Use larger \
             volumes, or add nodes to that node's zone"
        ));
    }
    upgrade
}

/// Returns the command that applies `spec.rebalance`, if the nodes' settings differ. Replacement is
/// disabled while a node is restarting or in maintenance, because that node must not be replaced.
fn rebalance_command(input: PlanInput<'_>, rollout: &Rollout) -> Option<AdminCommand> {
    let cluster = input.cluster;
    let report = input.report?;

    // Pausing in the middle of a restart must not leave replacement disabled.
    if cluster.spec.paused && cluster.recorded.rollout.current.is_none() {
        return None;
    }

    let mut settings = cluster.rebalance;
    if rollout.is_restarting_a_pod() || cluster.recorded.maintenance.is_some() {
        settings.replace_after_seconds = 0;
    }
    (settings != report.rebalance.settings()).then_some(AdminCommand::SetRebalance(settings))
}

/// Returns whether every member is serving, no leader or replica is missing, and no replica is
/// moving.
fn is_healthy(report: &Report) -> bool {
    disruptions::can_spare_a_node(report)
        && report.members.iter().all(|member| member.alive && member.state() == State::Serving)
}

/// Returns whether to generate passwords, and what is wrong with the Secret, if anything. A deleted
/// Secret is not recreated, because a new password would lock out all clients.
fn check_passwords(input: PlanInput<'_>) -> (bool, Option<NotReady>) {
    let PlanInput { cluster, observed, .. } = input;
    let name = cluster.passwords.secret_name();
    let generated = matches!(cluster.passwords, PasswordSource::Generated(_));

    let message = match &observed.passwords {
        ObservedPasswords::Complete { .. } => return (false, None),
        ObservedPasswords::Missing if generated && observed.statefulset.is_none() => {
            return (true, None);
        }
        ObservedPasswords::Unusable(SecretProblem::MissingKey(key)) => {
            let message = format!("Secret {name} has no value for the key {key}: add it");
            return (false, Some(NotReady::new(reason::SECRET_INCOMPLETE, message)));
        }
        ObservedPasswords::Missing if generated => format!(
            "Secret {name} was deleted and will not be recreated, because clients know the old \
             passwords: restore it, or create one with the keys client-password and peer-secret"
        ),
        ObservedPasswords::Missing => format!(
            "Secret {name}, named by spec.auth.secretName, does not exist: create it with the keys \
             client-password and peer-secret"
        ),
        ObservedPasswords::Unusable(SecretProblem::Terminating) => {
            format!("Secret {name} is being deleted")
        }
    };
    (false, Some(NotReady::new(reason::SECRET_MISSING, message)))
}

/// Returns whether the HTTP port requires credentials. The spec decides if it has a setting.
/// Otherwise, an existing cluster keeps its current behavior, and a new cluster requires
/// credentials if Prometheus is told to send them with TLS.
fn http_auth(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let file =
        observed.config.as_ref().and_then(|config| config.data.as_ref()?.get(names::CONFIG_FILE));
    let current = file.map(|file| file.contains(HTTP_AUTH_SETTING));
    let configured = cluster.spec.metrics.as_ref().map(|metrics| metrics.authentication);
    configured.or(current).unwrap_or(cluster.tls.mode.is_for_applications())
}
