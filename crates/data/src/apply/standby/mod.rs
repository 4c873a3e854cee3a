//! Applies the steps of a [standby](crate::standby). Unlike the writes of a data type, a step can
//! contain whole log entries, so this module calls back into the state machine.

pub(super) mod replay;
pub(super) mod staged;

use std::mem;

use bytes::Bytes;
use flin_storage::engine::{Edit, Result};
use flin_storage::ids::Term;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::apply::context::ApplyContext;
use crate::apply::standby::staged::{cursor_key, delete_log_edit};
use crate::keys::{EngineKey, PartitionState, Space, space_range};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::restore::{self, RestoreState, Row};
use crate::standby::StandbyPhase::{Diverged, Following, Loading, Promoting};
use crate::standby::{Role, StagedLog, Standby, StandbyStatus, StandbyWrite};
use crate::transaction::Phase;
use crate::transaction::intents::Intents;

pub(super) fn apply(context: &mut ApplyContext<'_>, id: u64, write: StandbyWrite) -> Result<Reply> {
    if context.buffer.ledger.level < write.feature_level() {
        return Ok(Refusal::NeedsUpgrade.into());
    }
    let mut cursor = match (&write, &context.state.role) {
        (StandbyWrite::Inquire, _) | (StandbyWrite::Decide { .. }, Role::Standby(_)) => {
            context.buffer.reader.get(&cursor_key(context.partition))?
        }
        _ => None,
    };
    let was_empty = is_empty(context);

    let role = match (mem::take(&mut context.state.role), write) {
        (role, StandbyWrite::Begin { replaces }) if may_begin(&role, id, replaces, was_empty) => {
            begin(context, id)
        }
        (Role::Primary | Role::Promoted { .. }, StandbyWrite::Demote)
            if !context.state.restore.is_running =>
        {
            let index = context.buffer.log_index().0.to_be_bytes();
            Role::Demoted { token: xxh3_64_with_seed(&index, id).max(1) }
        }
        (Role::Demoted { token }, StandbyWrite::Supersede { token: expected, successor })
            if token == expected =>
        {
            Role::Superseded { token, successor }
        }
        (Role::Demoted { .. }, StandbyWrite::Resume | StandbyWrite::ForceResume)
        | (Role::Superseded { .. }, StandbyWrite::ForceResume) => Role::Promoted { token: 0 },
        (Role::Standby(standby), StandbyWrite::Open { index_offset }) if standby.id == id => {
            open(context, standby, index_offset)?
        }
        (Role::Standby(mut standby), write) if standby.id == id => {
            apply_standby_step(context, &mut standby, write, &mut cursor)?;
            Role::Standby(standby)
        }
        (role, _) => role,
    };

    context.state.role = role.clone();
    context.buffer.note_restored();
    Ok(StandbyStatus { role, is_empty: is_empty(context), cursor }.into_reply())
}

fn is_empty(context: &ApplyContext<'_>) -> bool {
    !context.state.restore.is_running && !restore::apply::has_keys(context)
}

fn may_begin(role: &Role, id: u64, replaces: u64, is_empty: bool) -> bool {
    match role {
        Role::Primary => replaces == 0 && is_empty,
        Role::Demoted { token } | Role::Superseded { token, .. } => replaces == *token,
        Role::Standby(old) => replaces == old.id && id != old.id && old.phase != Promoting,
        Role::Promoted { .. } => false,
    }
}

/// Clears the partition and starts a standby. Every row that could affect the result of replaying
/// the source's entries must be removed.
fn begin(context: &mut ApplyContext<'_>, id: u64) -> Role {
    context.buffer.flush_with_orphans();
    context.buffer.ledger.forget_removals();
    *context.intents = Intents::new(context.partition);
    context.state.transactions.entries.clear();
    for space in [Space::Intent, Space::Removal, Space::Standby] {
        context.buffer.add_edit(Edit::delete_range(space_range(context.partition, space)));
    }

    // Advance the term so that this cluster's own archive cannot be continued, just as after a
    // recovery.
    context.state.applied_term = Term(context.state.applied_term.0 + 1);
    let log = StagedLog::default();
    let source = PartitionState::blank().encode();
    Role::Standby(Box::new(Standby { id, phase: Loading, round: 0, log, source }))
}

fn apply_standby_step(
    context: &mut ApplyContext<'_>,
    standby: &mut Standby,
    write: StandbyWrite,
    last_cursor: &mut Option<Bytes>,
) -> Result<()> {
    match (standby.phase, write) {
        (Loading, StandbyWrite::Load(rows)) => {
            rows.into_iter().try_for_each(|row| load(context, row))?;
        }
        (Loading, StandbyWrite::Start(record)) => start(context, standby, record),
        (Following, StandbyWrite::Stage { offset, bytes }) => {
            standby.log.append(context, offset, &bytes);
        }
        (Following, StandbyWrite::Decide { round, cursor }) if round == standby.round + 1 => {
            standby.round = round;
            *last_cursor = Some(cursor.clone());
            context
                .buffer
                .add_edit(Edit::Put { key: cursor_key(context.partition), value: cursor });
        }
        (Following, StandbyWrite::Apply { until }) => replay::apply(context, standby, until)?,
        (Following, StandbyWrite::Close { round }) if round == standby.round => {
            standby.phase = Promoting;
        }
        (Following | Promoting, StandbyWrite::Resolve { committed }) => {
            standby.phase = Promoting;
            replay::resolve(context, standby, &committed)?;
        }
        _ => {}
    }
    Ok(())
}

fn load(context: &mut ApplyContext<'_>, row: Row) -> Result<()> {
    match EngineKey::parse(&row.key) {
        Some((_, key @ (EngineKey::Intent(_) | EngineKey::Removal(_)))) => {
            context.buffer.put_orphan(&key, row.value);
            Ok(())
        }
        _ => restore::apply::store(context, row),
    }
}

fn start(context: &mut ApplyContext<'_>, standby: &mut Standby, record: Bytes) {
    match PartitionState::decode(record) {
        Ok(source) if source.keys == context.buffer.key_count() => {
            context.buffer.ledger.size = source.size;
            standby.phase = Following;
            standby.source = source.encode();
        }
        _ => standby.phase = Diverged,
    }
}

fn open(context: &mut ApplyContext<'_>, standby: Box<Standby>, index_offset: u64) -> Result<Role> {
    let source = replay::source_state(context, &standby)?;
    let mut phases = source.transactions.entries.values().map(|entry| entry.phase);
    if standby.phase != Promoting || phases.any(|phase| phase != Phase::Committed) {
        return Ok(Role::Standby(standby));
    }

    context.buffer.add_edit(delete_log_edit(context.partition));
    let state = &mut *context.state;
    state.last_time = state.last_time.max(source.last_time);
    state.due_from = source.due_from;
    state.timers_indexed_until = source.timers_indexed_until;
    let index_offset = index_offset.max(state.restore.index_offset);
    state.restore = RestoreState { index_offset, ..RestoreState::default() };
    Ok(Role::Promoted { token: source.role.demotion_token().unwrap_or(0) })
}
