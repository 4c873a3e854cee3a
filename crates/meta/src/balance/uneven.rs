//! Explains why a layout remains uneven or separates tied partitions.

use super::goals::Candidates;
use super::outline::Outline;
use crate::{ClusterState, Separation};

/// An explanation of why the layout differs from what the nodes alone would suggest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uneven {
    /// The cause of the uneven layout.
    pub reason: UnevenReason,
    /// A description of the cause and its remedy, starting in lower case.
    pub message: String,
}

/// The causes of an [`Uneven`] layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnevenReason {
    /// The fixed number of groups is too small for the number of nodes.
    TooFewRaftGroups,
    /// The home group is larger than a node's share.
    KeysUsedTogether,
    /// The disks of the home group cannot hold all tied partitions.
    SplitForSpace,
    /// The leader of the home group cannot handle the load of all tied partitions.
    SplitForLoad,
}

impl UnevenReason {
    /// Returns the name to use as the reason in a Kubernetes condition.
    pub fn name(self) -> &'static str {
        match self {
            UnevenReason::TooFewRaftGroups => "TooFewRaftGroups",
            UnevenReason::KeysUsedTogether => "KeysUsedTogether",
            UnevenReason::SplitForSpace => "SplitForSpace",
            UnevenReason::SplitForLoad => "SplitForLoad",
        }
    }
}

pub(super) fn explain(state: &ClusterState, outline: &Outline) -> Option<Uneven> {
    let (reason, message) = match state.raft_groups {
        Some(count) => (UnevenReason::TooFewRaftGroups, too_few_groups(state, outline, count)?),
        None if state.groups_follow_workload() => explain_ties(state, outline)?,
        None => return None,
    };
    Some(Uneven { reason, message })
}

fn too_few_groups(state: &ClusterState, outline: &Outline, count: u16) -> Option<String> {
    let (least, most) = uneven_range(state, outline).filter(|_| outline.handovers_waiting == 0)?;
    let nodes = state.serving().count();
    let enough = usize::from(count + 1).next_multiple_of(nodes).min(state.partitions.into());

    Some(format!(
        "with raftGroups {count}, the {nodes} nodes hold from {least} to {most} partitions: set it \
         to {enough}, or unset it so that it follows the number of nodes"
    ))
}

fn explain_ties(state: &ClusterState, outline: &Outline) -> Option<(UnevenReason, String)> {
    let tied = state.workload.tied().len();
    let home = state.workload.home.len();
    let split = |limit: &str, remedy: &str| {
        format!(
            "transactions and scripts use {tied} partitions together, but {limit} only {home} of \
             them, so some span Raft groups and are slower: {remedy}, or give keys that are used \
             together a hash tag"
        )
    };

    match state.workload.separation {
        Some(Separation::Space) => {
            let message = split("the disks of one Raft group can hold", "grow the volumes");
            Some((UnevenReason::SplitForSpace, message))
        }
        Some(Separation::Load) => {
            let message = split("one leader can serve", "give the nodes more CPUs");
            Some((UnevenReason::SplitForLoad, message))
        }
        _ if home == 0 => None,
        _ if home > tied => uneven_range(state, outline).map(|(least, most)| {
            let message = format!(
                "pipelines or multi-key reads would get slower across Raft groups, so they hold \
                 {home} of {} partitions in one group and the nodes hold from {least} to {most} \
                 partitions: to spread them, send CLIENT UNORDERED ON or give the user the ACL \
                 rule `unordered` if the order of its commands does not matter (`flin cluster \
                 status` names the requests)",
                state.partitions
            );
            (UnevenReason::KeysUsedTogether, message)
        }),
        _ => uneven_range(state, outline).map(|(least, most)| {
            let message = format!(
                "transactions and scripts use {home} of {} partitions together, so these stay in \
                 one Raft group and the nodes hold from {least} to {most} partitions: to spread \
                 them, give keys that are used together a hash tag, or restore into a cluster \
                 whose keyFamilies cover them (`flin cluster status` names the requests)",
                state.partitions
            );
            (UnevenReason::KeysUsedTogether, message)
        }),
    }
}

/// Returns the minimum and maximum number of partitions that any node ends up with. Returns `None`
/// unless some node deviates from its share by more than 10% plus one partition.
fn uneven_range(state: &ClusterState, outline: &Outline) -> Option<(usize, usize)> {
    let loads = outline.loads(state);
    let least = *loads.values().min()?;
    let most = *loads.values().max()?;

    let shares = Candidates::serving(state).shares(state.partitions.into());
    let is_off = |(load, share): (&usize, &usize)| {
        let slack = share / 10 + 1;
        load + slack < *share || *load > share + 1 + slack
    };
    loads.values().zip(&shares.each).any(is_off).then_some((least, most))
}
