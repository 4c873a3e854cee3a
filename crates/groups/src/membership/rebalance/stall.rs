//! Describes what is stalled, why, and how to fix it. The messages contain no durations, so that a
//! status changes only when the cause does.

use std::collections::BTreeSet;

use flin_meta::Handover;
use flin_proto::admin::Transfer;
use flin_storage::ids::{GroupId, NodeId};

use super::moment::Moment;

/// The maximum number of stalls that one message describes.
const DESCRIBED_MAX: usize = 3;

/// A transfer, move, split or merge that is making no progress.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{subject} is making no progress: {cause} ({remedy})")]
pub struct Stall {
    subject: String,
    cause: String,
    remedy: String,
}

/// Describes the first few stalls in one line. Returns an empty string if there are none.
pub fn describe_stalls(stalls: &[Stall]) -> String {
    let mut parts: Vec<_> = stalls.iter().take(DESCRIBED_MAX).map(Stall::to_string).collect();
    if stalls.len() > DESCRIBED_MAX {
        parts.push(format!("and {} more", stalls.len() - DESCRIBED_MAX));
    }
    parts.join("; ")
}

impl Stall {
    pub(super) fn copying(now: Moment<'_>, transfer: &Transfer) -> Stall {
        let node = NodeId(transfer.to);
        let view = now.cluster_view;
        let from = view.name_of(NodeId(transfer.from));
        let to = view.name_of(node);

        // The node's exact disk reserve is not known here. An approximation is enough, because it
        // only selects the advice.
        let disk = view.disk(node);
        let needed_bytes = transfer.bytes_total - transfer.bytes_done + disk.total / 10;
        let is_full = disk.is_short || (disk.total > 0 && disk.free < needed_bytes);
        let remedy = match (now.is_alive(node), is_full, transfer.is_move) {
            (false, ..) => format!("bring {to} back"),
            (_, true, true) => format!("give {to} a larger volume, delete data, or use more nodes"),
            (_, true, false) => format!("give {to} a larger volume, or delete data"),
            (_, false, _) => "read the logs of both nodes".to_owned(),
        };

        let cause = match transfer.problem.as_str() {
            "" => "the sender reports no error",
            problem => problem,
        };
        let subject =
            format!("the transfer of {} from {from} to {to}", group_name(transfer.raft_group));
        Stall { subject, cause: cause.to_owned(), remedy }
    }

    /// Describes a stalled move that has no transfer.
    pub(super) fn moving(now: Moment<'_>, group: GroupId) -> Stall {
        let subject = format!("the move of {}", group_name(group.0.into()));
        Stall::waiting(now, subject, &[group], "its membership change is not completing")
    }

    pub(super) fn handing_over(now: Moment<'_>, open: &Handover) -> Stall {
        let kind = if now.state.is_merge(open) { "merge" } else { "split" };
        let subject = format!("the {kind} of {}", group_name(open.source.0.into()));
        Stall::waiting(
            now,
            subject,
            &[open.source, open.target],
            "not all replicas are taking part",
        )
    }

    pub(super) fn called_off() -> Stall {
        Stall {
            subject: "splitting and merging Raft groups".to_owned(),
            cause: "every attempt is cancelled because not all replicas take part in time".into(),
            remedy: "look for a node that is behind or has a slow disk".to_owned(),
        }
    }

    /// Describes stalled work that needs `groups`, plus the meta group to record its completion.
    /// `otherwise` is the cause to report if all of these groups have a leader.
    fn waiting(now: Moment<'_>, subject: String, groups: &[GroupId], otherwise: &str) -> Stall {
        let needed = groups.iter().chain([&GroupId::META]);
        let leaderless = needed.copied().find(|group| now.leader(*group).is_none());
        let cause = leaderless.map_or_else(
            || otherwise.to_owned(),
            |group| format!("{} has no leader", group_name(group.0.into())),
        );

        let replicas = groups.iter().chain(&leaderless).flat_map(|id| now.state.replicas_of(*id));
        let nodes: BTreeSet<_> = replicas.map(|placed| placed.node).collect();
        let down: BTreeSet<_> = nodes.iter().copied().filter(|node| !now.is_alive(*node)).collect();
        let names = |nodes: &BTreeSet<NodeId>| {
            nodes.iter().map(|node| now.cluster_view.name_of(*node)).collect::<Vec<_>>().join(", ")
        };
        let remedy = match down.is_empty() {
            true => format!("read the logs of {}", names(&nodes)),
            false => format!("bring {} back", names(&down)),
        };
        Stall { subject, cause, remedy }
    }
}

fn group_name(group: u32) -> String {
    match group == u32::from(GroupId::META.0) {
        true => "the meta group".to_owned(),
        false => format!("Raft group {group}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_stalls_are_counted() {
        let text = describe_stalls(&vec![Stall::called_off(); 64]);
        assert_eq!(text.matches("is making no progress").count(), DESCRIBED_MAX);
        assert!(text.ends_with("; and 61 more"), "{text}");
    }
}
