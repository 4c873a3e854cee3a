//! Tracks whether the cluster is a primary, a standby, demoted, or being restored.
//!
//! Only the partitions store a role. Each leader therefore includes the role of its partitions in
//! its reports, so that every node knows the cluster's role, even a node without replicas. A node
//! remembers the last role that it has heard of while a partition has no leader.

use std::collections::BTreeMap;
use std::sync::Mutex;

use flin_data::keys::PartitionState;
use flin_data::standby::Role;
use flin_proto::peer::role_report::Kind;
use flin_proto::peer::{LedGroup, RoleReport};
use flin_storage::ids::{ClusterId, PartitionId};
use flin_storage::mutex::lock;
use tokio::sync::Notify;

/// The role of a cluster, or of some of its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClusterRole {
    /// This node has not learned the role yet.
    #[default]
    Unknown,
    /// The partitions serve clients.
    Primary,
    /// The partitions follow another cluster.
    Standby,
    /// The partitions reject clients so that a standby can take over.
    Demoted {
        /// The cluster that any of the partitions has handed over to.
        successor: Option<ClusterId>,
    },
    /// The partitions reject clients until a restore has finished.
    Restoring,
    /// The partitions have different roles, because a change has reached only some of them.
    Changing,
}

impl ClusterRole {
    /// Returns the role's name, as shown to users.
    pub fn name(self) -> &'static str {
        match self {
            ClusterRole::Unknown => "unknown",
            ClusterRole::Primary => "primary",
            ClusterRole::Standby => "standby",
            ClusterRole::Demoted { .. } => "demoted",
            ClusterRole::Restoring => "restoring",
            ClusterRole::Changing => "changing",
        }
    }

    /// Returns the cluster that a demoted cluster has handed over to.
    pub fn successor(self) -> Option<ClusterId> {
        match self {
            ClusterRole::Demoted { successor } => successor,
            _ => None,
        }
    }

    pub(crate) fn of_partition(state: &PartitionState) -> Self {
        let role = &state.role;
        match role {
            _ if state.restore.is_running => ClusterRole::Restoring,
            Role::Standby(_) => ClusterRole::Standby,
            _ if role.refusal().is_some() => ClusterRole::Demoted { successor: role.successor() },
            _ => ClusterRole::Primary,
        }
    }

    /// Combines the roles of several partitions, ignoring the unknown ones.
    pub(crate) fn of_all(roles: impl IntoIterator<Item = ClusterRole>) -> Self {
        use ClusterRole::{Changing, Demoted, Unknown};

        roles.into_iter().fold(Unknown, |combined, next| match (combined, next) {
            (Unknown, role) | (role, Unknown) => role,
            (Demoted { successor: first }, Demoted { successor }) => {
                Demoted { successor: first.or(successor) }
            }
            _ if combined == next => combined,
            _ => Changing,
        })
    }

    pub(crate) fn to_report(self) -> RoleReport {
        let kind = match self {
            ClusterRole::Unknown => Kind::Unspecified,
            ClusterRole::Primary => Kind::Primary,
            ClusterRole::Standby => Kind::Standby,
            ClusterRole::Demoted { .. } => Kind::Demoted,
            ClusterRole::Restoring => Kind::Restoring,
            ClusterRole::Changing => Kind::Changing,
        };
        let successor = self.successor().map(|id| id.to_string()).unwrap_or_default();
        RoleReport { kind: kind.into(), successor }
    }

    fn from_report(report: &RoleReport) -> Self {
        match report.kind() {
            Kind::Unspecified => ClusterRole::Unknown,
            Kind::Primary => ClusterRole::Primary,
            Kind::Standby => ClusterRole::Standby,
            Kind::Demoted => ClusterRole::Demoted { successor: report.successor.parse().ok() },
            Kind::Restoring => ClusterRole::Restoring,
            Kind::Changing => ClusterRole::Changing,
        }
    }
}

/// What a node knows about its cluster's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleStatus {
    /// The role, for callers that act on it.
    pub role: ClusterRole,
    /// Whether to present the cluster to clients as a primary. The Redis protocol cannot express an
    /// unknown role, so in that case this is based on the node's own, possibly outdated, replicas.
    pub appears_primary: bool,
    /// The time up to which a standby has received its source's writes, in milliseconds since the
    /// Unix epoch. `None` unless the cluster is a standby that has loaded its data.
    pub followed_until_ms: Option<u64>,
}

/// The roles of the partitions, as far as this node knows them.
#[derive(Default)]
pub struct Roles {
    known: Mutex<KnownRoles>,
    updated: Notify,
}

#[derive(Default)]
struct KnownRoles {
    /// The role that each partition's leader last reported.
    reported: BTreeMap<PartitionId, ClusterRole>,
    /// The roles in this node's replicas.
    local: BTreeMap<PartitionId, ClusterRole>,
    /// See [`Roles::set_own_followed_until`].
    own_followed_until_ms: Option<u64>,
    /// The time in the last report that had one, or 0.
    followed_until_ms: u64,
}

impl Roles {
    /// Sets the standby's progress for this node's next report. Only the leader of the first
    /// partition has a value, which is 0 while the standby is loading.
    pub fn set_own_followed_until(&self, time_ms: Option<u64>) {
        lock(&self.known).own_followed_until_ms = time_ms;
    }

    pub(crate) fn own_followed_until(&self) -> Option<u64> {
        lock(&self.known).own_followed_until_ms
    }

    pub(crate) fn set_followed_until(&self, time_ms: u64) {
        lock(&self.known).followed_until_ms = time_ms;
    }

    pub(crate) fn set_local(&self, roles: BTreeMap<PartitionId, ClusterRole>) {
        lock(&self.known).local = roles;
        self.updated.notify_waiters();
    }

    /// Applies the latest report about a group.
    pub(crate) fn apply_report(&self, led: &LedGroup) {
        // A new leader does not know the role yet, so the previous leader's report stands.
        let role = led.role.as_ref().map(ClusterRole::from_report).unwrap_or_default();
        if role == ClusterRole::Unknown {
            return;
        }

        let ids = led.partitions.iter().filter_map(|load| u16::try_from(load.partition).ok());
        lock(&self.known).reported.extend(ids.map(|id| (PartitionId(id), role)));
        self.updated.notify_waiters();
    }

    /// Returns a future that resolves at the first update of a role after this call, even if the
    /// update happens before the first poll. An update can leave the roles unchanged.
    pub fn updated(&self) -> impl Future<Output = ()> {
        self.updated.notified()
    }

    /// Returns the role of a cluster with `partitions` partitions. This node's own replicas count
    /// only if they have caught up.
    pub(crate) fn status(&self, partitions: u16, is_caught_up: bool) -> RoleStatus {
        let known = lock(&self.known);
        let role_of = |partition: &PartitionId| {
            let local = known.local.get(partition).filter(|_| is_caught_up);
            known.reported.get(partition).or(local).copied()
        };
        let roles = || (0..partitions).map(|id| role_of(&PartitionId(id)));

        // One partition that serves clients proves that the cluster accepts writes, but only all
        // partitions together prove that it accepts none.
        let combined = ClusterRole::of_all(roles().flatten());
        let role = match combined {
            ClusterRole::Primary | ClusterRole::Changing => combined,
            _ if roles().all(|role| role.is_some()) => combined,
            _ => ClusterRole::Unknown,
        };

        let appears_primary = match combined {
            ClusterRole::Unknown if known.local.is_empty() => false,
            ClusterRole::Unknown => known.local.values().all(|role| *role == ClusterRole::Primary),
            _ => combined == ClusterRole::Primary,
        };

        let has_followed = role == ClusterRole::Standby && known.followed_until_ms > 0;
        let followed_until_ms = has_followed.then_some(known.followed_until_ms);
        RoleStatus { role, appears_primary, followed_until_ms }
    }
}

#[cfg(test)]
mod tests {
    use flin_proto::peer::PartitionLoad;
    use futures::FutureExt;

    use super::ClusterRole::{Changing, Demoted, Primary, Standby, Unknown};
    use super::*;

    const DEMOTED: ClusterRole = Demoted { successor: None };

    /// Applies a report about `partition`.
    fn report(roles: &Roles, partition: u32, role: ClusterRole) {
        let partitions = vec![PartitionLoad { partition, ..PartitionLoad::default() }];
        let role = Some(role.to_report());
        roles.apply_report(&LedGroup { partitions, role, ..LedGroup::default() });
    }

    fn status(roles: &Roles, is_caught_up: bool) -> (ClusterRole, bool) {
        let status = roles.status(2, is_caught_up);
        (status.role, status.appears_primary)
    }

    #[test]
    fn cluster_is_closed_only_once_all_partitions_are_known_to_be_closed() {
        let roles = Roles::default();
        assert_eq!(status(&roles, true), (Unknown, false));
        report(&roles, 0, DEMOTED);
        assert_eq!(status(&roles, true), (Unknown, false));
        report(&roles, 1, Primary);
        assert_eq!(status(&roles, true), (Changing, false));

        let superseded = Demoted { successor: Some(ClusterId(7)) };
        report(&roles, 1, superseded);
        assert_eq!(status(&roles, true), (superseded, false));
    }

    #[test]
    fn replicas_that_have_not_caught_up_do_not_prove_a_role() {
        let roles = Roles::default();
        roles.set_local([(PartitionId(0), Primary), (PartitionId(1), Primary)].into());
        assert_eq!(status(&roles, false), (Unknown, true));
        assert_eq!(status(&roles, true), (Primary, true));

        report(&roles, 0, DEMOTED);
        report(&roles, 1, DEMOTED);
        assert_eq!(status(&roles, true), (DEMOTED, false));
    }

    #[test]
    fn election_does_not_change_the_role() {
        let roles = Roles::default();
        report(&roles, 0, Standby);
        report(&roles, 1, Standby);
        report(&roles, 1, Unknown);
        assert_eq!(status(&roles, true), (Standby, false));
    }

    #[test]
    fn waiter_is_woken_by_a_report_that_arrives_before_its_first_poll() {
        let roles = Roles::default();
        assert_eq!(roles.updated().now_or_never(), None);

        let updated = roles.updated();
        report(&roles, 0, DEMOTED);
        assert_eq!(updated.now_or_never(), Some(()));
    }
}
