//! Finds unplanned elections in a node's log.
//!
//! A replica that loses contact with its leader first requests pre-votes, and becomes a candidate
//! only if a majority has lost the leader too. The target of a leadership transfer becomes a
//! candidate immediately. Role changes therefore distinguish the two cases, whereas terms do not.

use std::collections::BTreeSet;

/// The log level that adds role changes, and nothing else, to a node's default logging.
pub(super) const LOG_LEVEL: &str = "info,flin_groups::raft::round=debug";
/// The term of a group that has never had a leader. Its first election is planned.
const INITIAL_TERM: &str = "5";

struct RoleChange<'a> {
    line: &'a str,
    group: &'a str,
    term: &'a str,
    role: &'a str,
}

/// Returns the log lines in which the node becomes a candidate because it lost its leader.
pub(super) fn unplanned(log: &str) -> Vec<&str> {
    let mut without_leader = BTreeSet::new();
    let is_unplanned = |change: &RoleChange| {
        let had_no_leader = without_leader.remove(change.group);
        if change.role == "pre-candidate" && change.term != INITIAL_TERM {
            without_leader.insert(change.group.to_owned());
        }
        had_no_leader && change.role == "candidate"
    };
    role_changes(log).filter(is_unplanned).map(|change| change.line).collect()
}

/// Returns whether the log contains role changes. If it does not, every election would go
/// unnoticed.
pub(super) fn shows_roles(log: &str) -> bool {
    role_changes(log).any(|change| ["leader", "follower"].contains(&change.role))
}

fn role_changes(log: &str) -> impl Iterator<Item = RoleChange<'_>> {
    log.lines().filter_map(|line| {
        let (_, fields) = line.split_once("role changed")?;
        let field = |name| fields.split(' ').find_map(|field| field.strip_prefix(name));
        Some(RoleChange {
            line,
            group: field("group=")?,
            term: field("term=")?,
            role: field("role=")?,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(changes: &[(u32, u32, &str)]) -> usize {
        let line = |(group, term, role): &(u32, u32, &str)| {
            format!("DEBUG round: role changed group={group} term={term} role={role}\n")
        };
        unplanned(&changes.iter().map(line).collect::<String>()).len()
    }

    #[test]
    fn election_after_a_pre_vote_is_unplanned() {
        assert_eq!(count(&[(1, 6, "pre-candidate"), (1, 7, "candidate"), (1, 7, "leader")]), 1);
    }

    #[test]
    fn transfers_first_elections_and_rejected_pre_votes_do_not_count() {
        assert_eq!(count(&[(1, 7, "candidate"), (1, 7, "leader")]), 0);
        assert_eq!(count(&[(1, 5, "pre-candidate"), (1, 6, "candidate")]), 0);
        assert_eq!(count(&[(1, 6, "pre-candidate"), (1, 6, "follower"), (1, 7, "candidate")]), 0);
        assert_eq!(count(&[(1, 6, "pre-candidate"), (2, 7, "candidate")]), 0);
    }
}
