//! The state of `spec.standby`.

use flin_crds::StandbyStatus;

/// The state of a standby in this pass.
#[derive(Clone, Debug, PartialEq)]
pub struct Standby {
    /// The standby's status.
    pub status: StandbyStatus,
    /// The state of the pod that follows the archive or promotes the standby.
    pub follower: FollowerState,
}

/// The state of a standby's pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerState {
    /// A pod with the current settings has reported its progress.
    Reporting,
    /// No such pod has reported, so the status describes an earlier pod.
    Silent,
    /// The pod has exited with an error that a retry cannot fix.
    Failed,
}
