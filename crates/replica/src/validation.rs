//! Validates messages from peers before raft-rs sees them. Each check guards against a message that
//! would make raft-rs 0.7 panic or enter a state that it cannot recover from.

use flin_storage::ids::{LogIndex, ReplicaId};
use raft::eraftpb::{self, EntryType, MessageType};
use raft::{Raft, StateRole};

use crate::conf_change::configuration_change;
use crate::error::{Malformed, StepError};
use crate::message::{self, Message};
use crate::options::{INDEX_MAX, READS_PENDING_MAX, TERM_MAX};
use crate::storage::GroupLog;

/// The length of a read index context. See `replica::read_contexts`.
const READ_CONTEXT_BYTES: usize = 24;

/// Decodes `message` if it is safe to pass to `raft`. `newest_replica` is the highest id that has
/// been in any configuration since startup.
pub(crate) fn validate(
    message: &Message,
    raft: &Raft<GroupLog>,
    newest_replica: ReplicaId,
) -> Result<eraftpb::Message, StepError> {
    let group = raft.store().group;
    let replica = ReplicaId(raft.id);
    if message.group != group {
        return Err(StepError::WrongGroup { found: message.group, own: group });
    }
    if message.to != replica {
        return Err(StepError::WrongReplica { found: message.to, own: replica });
    }
    if message.from.0 == 0 || message.from == replica {
        return reject_as_impossible("its sender is nobody or its receiver");
    }

    let mut inner = message::decode(message)?;
    let Some(kind) = MessageType::from_i32(inner.msg_type) else {
        return Err(Malformed::Undecodable(format!("kind {}", inner.msg_type)).into());
    };

    check_sender(message.from, kind, raft, newest_replica)?;
    check_common(&inner, kind)?;
    match kind {
        MessageType::MsgAppend => check_append(&inner)?,
        MessageType::MsgAppendResponse => check_append_response(&inner, raft)?,
        MessageType::MsgHeartbeatResponse => check_commit(&inner, raft)?,
        MessageType::MsgHeartbeat => check_heartbeat(&inner, raft)?,
        MessageType::MsgReadIndex => check_read(&inner, raft)?,
        MessageType::MsgRequestVoteResponse => check_vote(&inner, raft)?,
        MessageType::MsgTimeoutNow => check_timeout_now(raft)?,
        MessageType::MsgSnapshot => {
            let head = message::decode_head(inner.snapshot.as_ref(), inner.term)?;
            if let Some(snapshot) = &mut inner.snapshot {
                message::fill_conf_state(snapshot, &head);
            }
        }
        _ => {}
    }
    Ok(inner)
}

fn reject_as_impossible<T>(what: &'static str) -> Result<T, StepError> {
    Err(Malformed::Impossible(what).into())
}

/// Returns whether `raft` is the leader in the message's term.
fn is_leader_in_term(inner: &eraftpb::Message, raft: &Raft<GroupLog>) -> bool {
    raft.state == StateRole::Leader && inner.term == raft.term
}

fn check_sender(
    from: ReplicaId,
    kind: MessageType,
    raft: &Raft<GroupLog>,
    newest_replica: ReplicaId,
) -> Result<(), StepError> {
    let is_member = raft.prs().get(from.0).is_some();
    let is_accepted = match kind {
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgPropose
        | MessageType::MsgTransferLeader => {
            return Err(StepError::LocalMessage(message::kind_name(kind)));
        }
        // A leader or candidate with a newer id may have been added by an entry that this replica
        // has not received yet.
        MessageType::MsgAppend
        | MessageType::MsgHeartbeat
        | MessageType::MsgSnapshot
        | MessageType::MsgTimeoutNow
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestPreVote => is_member || from > newest_replica,
        MessageType::MsgAppendResponse
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp => is_member,
    };
    if is_accepted { Ok(()) } else { Err(StepError::NotMember(from)) }
}

fn check_common(inner: &eraftpb::Message, kind: MessageType) -> Result<(), StepError> {
    // Raft uses term zero for local messages and for forwarded read index requests.
    if (inner.term == 0) != (kind == MessageType::MsgReadIndex) {
        return reject_as_impossible("a term where none belongs, or none where one does");
    }
    if inner.term > TERM_MAX.0 || inner.log_term > inner.term {
        return reject_as_impossible("a term out of range");
    }

    let snapshot_index = inner.snapshot.as_ref().and_then(|s| s.metadata.as_ref()).map(|m| m.index);
    let indexes = [inner.index, inner.commit, inner.reject_hint, snapshot_index.unwrap_or(0)];
    if indexes.iter().any(|index| *index > INDEX_MAX.0) {
        return reject_as_impossible("an index out of range");
    }

    let is_rejection = kind == MessageType::MsgAppendResponse && inner.reject;
    let has_stray_request = inner.request_snapshot != 0 && !is_rejection;
    if inner.priority != 0 || inner.deprecated_priority != 0 || has_stray_request {
        return reject_as_impossible("a field that this version does not use");
    }

    let snapshot = kind == MessageType::MsgSnapshot;
    if inner.snapshot.is_some() != snapshot {
        return reject_as_impossible("a snapshot where none belongs");
    }

    let entries = matches!(
        kind,
        MessageType::MsgAppend | MessageType::MsgReadIndex | MessageType::MsgReadIndexResp
    );
    if !inner.entries.is_empty() && !entries {
        return reject_as_impossible("entries where none belong");
    }
    Ok(())
}

/// Checks an append message. Its entries must be consecutive, or Raft would compute wrong offsets.
fn check_append(inner: &eraftpb::Message) -> Result<(), StepError> {
    // Raft reports term zero for indexes outside its log, which would match a zero here.
    if inner.log_term == 0 {
        return reject_as_impossible("an append after an entry without a term");
    }

    let mut index = inner.index;
    let mut term = inner.log_term;
    for entry in &inner.entries {
        if index.checked_add(1) != Some(entry.index) {
            return reject_as_impossible("entries with a gap");
        }
        if entry.term < term || entry.term > inner.term {
            return reject_as_impossible("entries whose terms do not ascend to the leader's");
        }

        let kind = EntryType::from_i32(entry.entry_type);
        if !matches!(kind, Some(EntryType::EntryNormal | EntryType::EntryConfChangeV2)) {
            return reject_as_impossible("an entry of an unknown kind");
        }
        if kind == Some(EntryType::EntryConfChangeV2) {
            configuration_change(&entry.data)?;
        }
        if !entry.context.is_empty() || entry.sync_log {
            return reject_as_impossible("an entry with fields that this version does not use");
        }
        index = entry.index;
        term = entry.term;
    }
    Ok(())
}

/// Checks an append response. An acknowledgement beyond the end of the leader's log would be
/// mistaken for progress and never be corrected.
fn check_append_response(inner: &eraftpb::Message, raft: &Raft<GroupLog>) -> Result<(), StepError> {
    // Raft reports term zero for indexes outside its log, and would commit up to such an index.
    if inner.request_snapshot != 0 && inner.commit_term == 0 {
        return reject_as_impossible("a request for a snapshot without a term");
    }

    // A snapshot request carries the end of the follower's log as its hint, which is not used.
    let hint = if inner.request_snapshot == 0 { inner.reject_hint } else { 0 };
    if is_leader_in_term(inner, raft) && inner.index.max(hint) > raft.raft_log.last_index() {
        return reject_as_impossible("it acknowledges what the leader does not have");
    }
    check_commit(inner, raft)
}

/// Checks that a response's commit index is within the leader's log, because every later leader has
/// all committed entries. The leader uses this index to determine whether a configuration change
/// has settled.
fn check_commit(inner: &eraftpb::Message, raft: &Raft<GroupLog>) -> Result<(), StepError> {
    if is_leader_in_term(inner, raft) && inner.commit > raft.raft_log.last_index() {
        return reject_as_impossible("it knows as committed what the leader does not have");
    }
    Ok(())
}

/// Checks a heartbeat. A leader's heartbeat commits only entries that this replica has
/// acknowledged. If those entries are missing from the log, the disk has lost them and Raft would
/// panic.
fn check_heartbeat(inner: &eraftpb::Message, raft: &Raft<GroupLog>) -> Result<(), StepError> {
    let commit = LogIndex(inner.commit);
    let last = LogIndex(raft.raft_log.last_index());
    if inner.term >= raft.term && !is_leader_in_term(inner, raft) && commit > last {
        return Err(StepError::LostLog { commit, last });
    }
    Ok(())
}

/// Checks the response to a vote request. Raft panics if it wins an election before its log is
/// synced. Its requests wait for the sync, so no genuine response can arrive that early.
fn check_vote(inner: &eraftpb::Message, raft: &Raft<GroupLog>) -> Result<(), StepError> {
    if raft.state == StateRole::Candidate && inner.term == raft.term && has_unsynced_log(raft) {
        return reject_as_impossible("a vote that has not been requested yet");
    }
    Ok(())
}

/// Checks the request to take over the leadership. A sole voter would win immediately, even before
/// its log is synced. A leader sends this request only after the whole log has been acknowledged.
fn check_timeout_now(raft: &Raft<GroupLog>) -> Result<(), StepError> {
    if raft.prs().is_singleton() && has_unsynced_log(raft) {
        return reject_as_impossible("a leadership transfer ahead of the acknowledgement");
    }
    Ok(())
}

fn has_unsynced_log(raft: &Raft<GroupLog>) -> bool {
    raft.raft_log.persisted < raft.raft_log.last_index()
}

/// Checks a read index request. Raft silently drops requests that arrive too early, and could
/// forward other requests in circles.
fn check_read(inner: &eraftpb::Message, raft: &Raft<GroupLog>) -> Result<(), StepError> {
    let [request] = inner.entries.as_slice() else {
        return reject_as_impossible("not one context in a read request");
    };
    if request.data.len() != READ_CONTEXT_BYTES {
        return reject_as_impossible("a read context of the wrong length");
    }

    if raft.state != StateRole::Leader {
        return Err(StepError::ReadNotReady("this replica does not lead"));
    }
    if !raft.commit_to_current_term() {
        return Err(StepError::ReadNotReady("the leader has not committed in its term yet"));
    }
    if raft.pending_read_count() >= READS_PENDING_MAX {
        return Err(StepError::ReadNotReady("too many reads are waiting"));
    }
    Ok(())
}
