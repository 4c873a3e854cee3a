//! Plans what a reconcile pass does. The plan is a pure function of the spec, the observed state
//! and the time, so that each decision can be tested with a table.

mod advertise;
mod bootstrap;
mod capacity;
mod changes;
mod copy;
mod disruptions;
mod input;
mod leader_service;
mod maintenance;
mod mode;
mod ownership;
mod raft_groups;
mod rejection;
pub mod rollout;
pub mod scale;
pub mod upgrade;
mod volumes;
mod zones;

pub use advertise::Advertisements;
pub use bootstrap::Abandoned;
pub use capacity::DiskShortage;
pub use disruptions::Disruptions;
pub use leader_service::LeaderSelection;
pub use maintenance::Maintenance;
pub use mode::Mode;
pub use raft_groups::RaftGroupsPlan;
pub use rejection::{Rejection, SkippedUpgrade};
pub use rollout::{PodAction, PodRef, Rollout};
pub use scale::Scale;
pub use upgrade::Upgrade;
pub use volumes::Volumes;
pub use zones::SharedZones;

use flin_crds::{
    Bootstrap, BootstrapPhase, Demotion, Phase, StandbyStatus, TlsMode, TransferStatus, names,
    reason,
};
use flin_proto::admin::member::State;
use k8s_openapi::jiff::Timestamp;

use crate::nodes::{AdminCommand, Report};
use crate::not_ready::NotReady;
use crate::observe::{Observed, ObservedPasswords, SecretProblem};
use crate::pod_config::{self, HTTP_AUTH_SETTING, Origin, PodConfig, VolumeTemplate};
use crate::validate::{PasswordSource, ValidatedCluster};
use crate::version::Version;
use input::PlanInput;

/// What a pass does.
#[derive(Clone, Debug, PartialEq)]
pub enum Plan {
    /// Change nothing: something has to be resolved first.
    Blocked(Blocker),
    /// Write this to the status before anything else, then plan again.
    RecordBootstrap(Bootstrap),
    /// Delete these objects before the cluster forms again.
    Discard(Box<Abandoned>),
    /// Bring objects and nodes to the desired state.
    Apply(Box<DesiredState>),
}

impl Plan {
    fn blocked(phase: Phase, reason: &'static str, message: String) -> Self {
        Self::Blocked(Blocker { phase, reason, message })
    }
}

/// Why nothing is changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// The phase for the status.
    pub phase: Phase,
    /// The reason in the conditions.
    pub reason: &'static str,
    /// The message in the conditions, which says what to do.
    pub message: String,
}

/// The desired state of objects and nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredState {
    /// The recorded bootstrap.
    pub bootstrap: Bootstrap,
    /// The phase in the bootstrap file: `Formed` once that is recorded and the nodes have confirmed
    /// it.
    pub published_phase: BootstrapPhase,
    /// The configuration of the pods.
    pub pod_config: PodConfig,
    /// The image of nodes if the spec names none.
    pub default_image: String,
    /// The template of the volume claims.
    pub volume: VolumeTemplate,
    /// The origin of the StatefulSet.
    pub origin: Origin,
    /// The plan for the number of nodes and replicas.
    pub scale: Scale,
    /// The plan for the number of Raft groups.
    pub raft_groups: RaftGroupsPlan,
    /// Where the Service for the leader leads; `None` if there is none.
    pub leader_selection: Option<LeaderSelection>,
    /// The plan for restarts.
    pub rollout: Rollout,
    /// The plan for an upgrade of the nodes.
    pub upgrade: Upgrade,
    /// The restore, which [`crate::backup::restore`] adds.
    pub restore: Option<Restore>,
    /// The state of `spec.standby`, which the pass adds.
    pub standby: Option<StandbyStatus>,
    /// That of `spec.demoted`.
    pub demotion: Option<Demotion>,
    /// The commands for the nodes, in this order. When they have taken effect, the pass plans
    /// again.
    pub commands: Vec<AdminCommand>,
    /// Changes of the spec that are rejected.
    pub rejections: Vec<Rejection>,
    /// Whether to tell the nodes that the cluster is recorded as formed. After that, the pass plans
    /// again.
    pub needs_confirmation: bool,
    /// Whether to create the Secret with random passwords: only if no node was ever created with
    /// others.
    pub generate_passwords: bool,
    /// Whether pods must not start without a certificate. It is set when their Secret is written.
    pub requires_tls: bool,
    /// Why nodes cannot start with the Secret that exists.
    pub passwords_problem: Option<NotReady>,
    /// Which pods may be evicted.
    pub disruptions: Disruptions,
    /// Whether the cluster is paused or hibernated.
    pub mode: Mode,
    /// The plan for the maintenance of a node.
    pub maintenance: Maintenance,
    /// The plan for the volume claims.
    pub volumes: Volumes,
    /// The external addresses and zones of the nodes.
    pub advertisements: Advertisements,
    /// Whether the pod template names user and group ids.
    pub sets_user_ids: bool,
}

/// The state of `spec.bootstrap.restoreFrom`.
#[derive(Clone, Debug, PartialEq)]
pub struct Restore {
    /// For the status.
    pub status: TransferStatus,
    /// Whether the Services lead to no node.
    pub blocks_clients: bool,
}

impl DesiredState {
    /// Whether nodes have passwords, or get them in this pass.
    pub fn has_passwords(&self) -> bool {
        self.passwords_problem.is_none()
    }

    /// Whether the StatefulSet is written. It needs passwords, and an image that nodes may run.
    pub fn writes_statefulset(&self) -> bool {
        let lacks_image = |rejection: &Rejection| {
            matches!(rejection, Rejection::VersionTooNew { has_statefulset: false, .. })
        };
        self.has_passwords() && !self.rejections.iter().any(lacks_image)
    }
}

/// A random UUID, which becomes the cluster's id if the pass bootstraps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewClusterId(pub String);

impl NewClusterId {
    /// Generates an id.
    ///
    /// # Errors
    /// If the operating system does not return random bytes.
    pub fn generate() -> Result<Self, getrandom::Error> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)?;
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let hex = hex::encode(bytes);
        let parts = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]];
        Ok(Self(parts.join("-")))
    }
}

/// Plans a pass over `cluster` in the state `observed`.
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
    let Some(bootstrap) = &cluster.bootstrap else {
        if cluster.spec.paused {
            let message = "spec.paused is set: nothing is created".to_owned();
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
    Plan::Apply(Box::new(desired_state(input, bootstrap)))
}

fn desired_state(input: PlanInput<'_>, bootstrap: &Bootstrap) -> DesiredState {
    let PlanInput { cluster, observed, report, now } = input;
    let set = observed.statefulset.as_ref();
    // Until the cluster is formed, a wrong default can be corrected.
    let kept_image = set.and_then(pod_config::default_image).filter(|_| cluster.is_formed());
    let default_image = kept_image.unwrap_or(&cluster.defaults.node_image);
    let (pod_config, image_rejection) = plan_pod_config(input, default_image);
    let volume = set.and_then(VolumeTemplate::of).unwrap_or_else(|| cluster.volume.clone());
    let origin = Origin::of(set, &cluster.volume);
    let mode = Mode::of(cluster, observed);
    let maintenance = maintenance::plan(input);
    let (scale, rollout) = changes::plan(input, bootstrap, &pod_config.revision(), &maintenance);
    let volumes = volumes::plan(input, &bootstrap.cluster_id, scale.replicas);
    let is_reserved = rollout.status.current.is_some() || maintenance.node.is_some();
    let raft_groups = raft_groups::plan(input, is_reserved);

    let mut rejections: Vec<_> = volumes.rejection.clone().into_iter().collect();
    rejections.extend(scale.rejection.clone());
    rejections.extend(raft_groups.rejection.clone());
    rejections.extend(image_rejection.clone());
    rejections.extend(cluster.rejection.clone());
    let needs_other_volumes = !cluster.is_formed() && origin.excludes(&cluster.volume);
    rejections.extend(needs_other_volumes.then_some(Rejection::VolumesExist));
    rejections.sort();
    let mut commands: Vec<_> = rebalance_command(input, &rollout).into_iter().collect();
    commands.extend(raft_groups.command.clone());
    commands.extend(scale.commands.iter().cloned());
    let (generate_passwords, passwords_problem) = check_passwords(input);
    let is_idle = !scale.is_under_way() && !rollout.is_under_way();
    let is_settled =
        mode == Mode::Active && is_idle && !is_reserved && report.is_some_and(is_healthy);
    // An image that is too new waits for an upgrade to be finalized, so it must not hold that up.
    let wants_older_image = matches!(
        image_rejection,
        Some(Rejection::VersionTooOld { .. } | Rejection::SkippedDowngrade { .. })
    );
    let mut upgrade = upgrade::plan(&upgrade::Input {
        settings: &cluster.spec.upgrade,
        // A cluster that is told to be formed raises its feature level by itself, which the report
        // from before does not show.
        report: report.filter(|_| observed.is_published_as_formed()),
        is_settled: is_settled && !wants_older_image,
        prior: &cluster.recorded.upgrade,
        now,
    });
    if let Some(shortage) = report.filter(|_| upgrade.finalize).and_then(capacity::after_upgrade) {
        upgrade.finalize = false;
        upgrade.refuse(&format!("replicas would then be spread by zones first, and {shortage}"));
    }
    commands.extend(upgrade.finalize.then_some(AdminCommand::FinalizeUpgrade));
    DesiredState {
        restore: None,
        standby: None,
        demotion: None,
        bootstrap: bootstrap.clone(),
        published_phase: bootstrap::published_phase(bootstrap, observed),
        needs_confirmation: bootstrap::needs_confirmation(bootstrap, observed.report.as_ref()),
        default_image: default_image.to_owned(),
        disruptions: disruptions::plan(input, &scale, is_reserved),
        advertisements: advertise::plan(input, scale.replicas),
        leader_selection: leader_service::plan(input, &rollout, &maintenance),
        // Pods that have run with the ids were granted them, and their files belong to them.
        sets_user_ids: !cluster.defaults.platform.assigns_user_ids
            || (bootstrap.phase == BootstrapPhase::Formed
                && set.and_then(pod_config::user_id).is_some()),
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
        requires_tls: false,
        passwords_problem,
    }
}

/// The configuration of the pods, and why it does not have the image of the spec.
fn plan_pod_config(input: PlanInput<'_>, default_image: &str) -> (PodConfig, Option<Rejection>) {
    let PlanInput { cluster, observed, report, .. } = input;
    let set = observed.statefulset.as_ref();
    let mut pod_config = cluster.pod_config.clone();
    pod_config.http_auth = http_auth(cluster, observed);
    if cluster.spec.image.is_none() {
        // Without an image in the spec, nodes keep theirs when the operator is upgraded.
        default_image.clone_into(&mut pod_config.image);
    }
    if let Some(set) = set {
        pod_config.keep_units_of(set);
        pod_config.take_restart_of(set, &Origin::of(Some(set), &cluster.volume));
    }

    // No node would start with a rejected image, so all keep theirs.
    let current_image = set.and_then(pod_config::image);
    let oldest_version = oldest_version(input);
    let mut image_rejection = rejection::of_image(&pod_config.image, current_image, oldest_version);
    if image_rejection.is_some() {
        current_image.unwrap_or(&cluster.defaults.node_image).clone_into(&mut pod_config.image);
    }

    // A deleted StatefulSet may have left its pods running. If it has not, a start of all nodes
    // with a newer version could finalize the upgrade immediately, with no way back.
    let recorded_version = cluster.recorded.version.as_deref().and_then(Version::parse);
    let versions = rejection::ClusterVersions {
        current: current_image.map_or(recorded_version, Version::of_image),
        oldest_running: report.and_then(oldest_running_version).or(recorded_version),
        feature_level: feature_level(cluster, report),
    };
    let image = pod_config.image.clone();
    let skipping = match versions.skipped_upgrade(&image) {
        Some(skipped) => {
            Some(Rejection::VersionTooNew { image, has_statefulset: set.is_some(), skipped })
        }
        None => versions.skips_downgrade(&image).then_some(Rejection::SkippedDowngrade { image }),
    };
    if cluster.is_formed() && skipping.is_some() {
        image_rejection = skipping;
        if let Some(current) = current_image {
            current.clone_into(&mut pod_config.image);
        }
    }
    (pod_config, image_rejection)
}

/// The oldest version that a member is known to run.
fn oldest_running_version(report: &Report) -> Option<Version> {
    let members = report.members.iter().filter(|member| member.state() != State::Replaced);
    let versions = members.map(|member| &member.version).chain([&report.version]);
    versions.filter_map(|version| Version::parse(version)).min()
}

/// The oldest version that can read the data of the cluster. It is recorded, because nodes that do
/// not respond at the moment must not get an older image.
fn oldest_version(input: PlanInput<'_>) -> Option<&str> {
    let recorded = input.cluster.recorded.upgrade.oldest_version.as_deref();
    let reported = input.report.map(|report| report.oldest_version.as_str());
    reported.filter(|version| !version.is_empty()).or(recorded)
}

/// The feature level of the cluster, as reported or recorded; `None` if it is neither. Nodes of the
/// first release report 0.
fn feature_level(cluster: &ValidatedCluster, report: Option<&Report>) -> Option<u32> {
    let recorded = u32::try_from(cluster.recorded.upgrade.feature_level).ok();
    let reported = report.map(|report| report.feature_level.max(1));
    reported.max(recorded.filter(|level| *level > 0))
}

/// The command that applies `spec.rebalance`, if the nodes have other settings. A node must not be
/// replaced while it restarts or is in maintenance.
fn rebalance_command(input: PlanInput<'_>, rollout: &Rollout) -> Option<AdminCommand> {
    let cluster = input.cluster;
    let report = input.report?;
    // A pause in the middle of a restart must not leave replacements switched off.
    if cluster.spec.paused && cluster.recorded.rollout.current.is_none() {
        return None;
    }
    let mut settings = cluster.rebalance;
    if rollout.is_restarting_a_pod() || cluster.recorded.maintenance.is_some() {
        settings.replace_after_seconds = 0;
    }
    (settings != report.rebalance.settings()).then_some(AdminCommand::SetRebalance(settings))
}

/// Whether every member serves, no leader or replica is missing, and no replica moves.
fn is_healthy(report: &Report) -> bool {
    disruptions::can_spare_a_node(report)
        && report.members.iter().all(|member| member.alive && member.state() == State::Serving)
}

/// Returns whether to generate passwords, or what is wrong with the Secret. A deleted Secret is not
/// created again, because a new password would lock all clients out.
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
            "Secret {name} was deleted and is not created again, because clients know the old \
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

/// Whether the HTTP port asks for credentials: as the spec says. Otherwise an existing cluster
/// stays as it is, and a new one asks for credentials if they do not travel in clear text.
fn http_auth(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let file =
        observed.config.as_ref().and_then(|config| config.data.as_ref()?.get(names::CONFIG_FILE));
    let current = file.map(|file| file.contains(HTTP_AUTH_SETTING));
    let of_spec = cluster.spec.metrics.as_ref().map(|metrics| metrics.authentication);
    of_spec.or(current).unwrap_or(cluster.tls.mode != TlsMode::Off)
}
