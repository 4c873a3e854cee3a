//! Checks at startup that the log and the state machine are consistent. A replica must not vote
//! before these checks pass.

use std::sync::Arc;

use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::log::{EntryKind, GroupRecord, HardState, Log, LogEdit, LogError};
use flin_storage::membership::Configuration;
use flin_storage::mutant::{Bug, is_active};

use crate::conf_change_tracker::ConfChangeTracker;
use crate::convert;
use crate::error::Error;
use crate::options::Options;

/// Repairs the log after a crash during a snapshot installation that left the new state in the
/// engine but not in the log.
///
/// `applied` and `applied_term` come from the durable state. Returns the edit that has to be
/// written and synced before [`crate::Replica::restore`], or `None` if the log and the state are
/// consistent. This is the only way in which the state can be ahead of an intact log, because
/// entries are durable before they are applied.
///
/// # Errors
/// Returns [`Error::StateBehindLog`] if entries are missing between the state and the log, which
/// cannot be repaired.
pub fn repair_log(
    log: &dyn Log,
    group: GroupId,
    applied: LogIndex,
    applied_term: Term,
) -> Result<Option<LogEdit>, Error> {
    let first = log.first_index(group);
    if applied.next() < first {
        return Err(Error::StateBehindLog { group, applied, first });
    }
    let fits = applied <= log.last_index(group)
        && log.term(group, applied).map_err(|source| log_error(group, source))? == applied_term;
    Ok((!fits).then_some(LogEdit::Reset { group, index: applied, term: applied_term }))
}

/// Checks that the log, state and configuration are consistent, and returns the hard state that
/// Raft starts from.
pub(crate) fn hard_state(
    options: &Options,
    log: &dyn Log,
    configuration: &Configuration,
    applied: LogIndex,
) -> Result<HardState, Error> {
    let group = options.group;
    check_hosted(log, group, options.replica)?;

    let first = log.first_index(group);
    let last = log.last_index(group);
    if applied.next() < first {
        return Err(Error::StateBehindLog { group, applied, first });
    }

    let mut state = log.hard_state(group);
    let known = state.commit.max(applied);
    if known > last {
        return Err(Error::LogBehindState { group, known, last });
    }

    // A new replica has no configuration until it receives a snapshot.
    let is_uninitialized = last == LogIndex(0) && *configuration == Configuration::default();
    if !is_uninitialized {
        convert::check_configuration(configuration)
            .map_err(|what| Error::Configuration { group, what: what.to_owned() })?;
    }

    state.commit = known;
    if is_active(Bug::ForgetVote) {
        state.vote = ReplicaId(0);
    }

    // A new group's first term begins without an election, so the log has no hard state for that
    // term.
    let last_term = log.term(group, last).map_err(|source| log_error(group, source))?;
    if state.term < last_term {
        state.term = last_term;
        state.vote = ReplicaId(0);
    }
    Ok(state)
}

/// Finds the configuration changes after `applied` in the log. `commit` is the log's persisted
/// commit index.
pub(crate) fn conf_changes(
    options: &Options,
    log: &dyn Log,
    applied: LogIndex,
    commit: LogIndex,
) -> Result<ConfChangeTracker, Error> {
    let group = options.group;
    let mut conf_changes = ConfChangeTracker::new(applied);

    let mut from = applied.next();
    let end = log.last_index(group).next();
    while from < end {
        let page = log
            .entries(group, from, end, options.committed_page_bytes_max)
            .map_err(|source| log_error(group, source))?;
        for entry in page.iter().filter(|entry| entry.kind == EntryKind::Configuration) {
            conf_changes.add(entry.index);
        }
        let Some(last) = page.last() else { break };
        from = last.index.next();
    }

    conf_changes.set_persisted_commit(commit);
    Ok(conf_changes)
}

/// Checks that the log belongs to this replica, and not to an earlier one of the group.
fn check_hosted(log: &dyn Log, group: GroupId, replica: ReplicaId) -> Result<(), Error> {
    let is_hosted = log.groups().contains(&(group, GroupRecord::Hosted(replica)));
    if is_hosted { Ok(()) } else { Err(Error::NotHosted { group, replica }) }
}

fn log_error(group: GroupId, source: LogError) -> Error {
    Error::Log { group, source: Arc::new(source) }
}
