//! Serves reads of queues.

mod inspect;

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::collection::{Elements, map_range};
use crate::keys::Kind;
use crate::limits::RUN_REPLY_BYTES;
use crate::queue::inspection::{Inspection, MessageState};
use crate::queue::layout::{
    Schedule, Timer, id_of, load_schedule, load_status, may_have_messages_with_ids, message_reply,
    messages_with_id, next_ready, parse_timer, timer,
};
use crate::queue::operation::{MESSAGES_MAX, QueueRead};
use crate::queue::results::{QueueConfiguration, QueueLengths};
use crate::queue::state::QueueState;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;
use flin_storage::engine::Result;

/// The maximum number of due but unfired timers that are taken into account when computing a
/// queue's lengths.
const DUE_COUNTED_MAX: u64 = 10_000;

pub(crate) fn read(view: &PartitionView<'_>, key: &[u8], read: &QueueRead) -> ReadResult {
    let queue = view.collection(key, Kind::Queue)?;
    let mut state = QueueState::decode(&queue.metadata)?;
    Ok(match read {
        QueueRead::Peek { count } => {
            let next = next_ready(&queue, &state, *count)?;
            messages(&queue, next.into_iter().map(|(_, id)| (id, None)))?
        }
        QueueRead::Dead { count } => messages(&queue, dead_letters(&queue, *count)?)?,
        QueueRead::Lengths => lengths(&queue, &state, view.now.0)?,
        QueueRead::Inspect(inspection) => inspect::read(&queue, &state, view.now.0, inspection)?,
        QueueRead::Settings => Reply::of(state.settings),
        QueueRead::Configuration => {
            state.upgrade_to_format_5();
            let Schedule { cron, payload, .. } = load_schedule(&queue)?;
            Reply::of(QueueConfiguration {
                settings: state.settings,
                schedule: cron.text().clone(),
                schedule_payload: payload,
            })
        }
        QueueRead::Find { job_id } => {
            let messages = messages_with_id(&queue, &state, job_id, view.now.0)?;
            let best = messages.iter().max_by_key(|(id, status)| (status.will_run(view.now.0), id));
            match best {
                Some(&(id, _)) => {
                    inspect::read(&queue, &state, view.now.0, &Inspection::Message { id })?
                }
                None => Reply::Nil,
            }
        }
        QueueRead::Pinned => match state.pinned {
            0 if state.is_format_6() => Reply::Int(may_have_messages_with_ids(&queue)?.into()),
            pinned => Reply::from_count(pinned),
        },
        QueueRead::Existing { ids } => {
            let existing = |id: &u64| Ok(load_status(&queue, *id)?.map(|_| Reply::of(*id)));
            let found = ids.iter().map(existing).filter_map(Result::transpose);
            Reply::Array(found.collect::<Result<_>>()?)
        }
    })
}

/// Returns the number of milliseconds until a message can be leased, or `Nil` if no message is
/// known to become ready.
pub(crate) fn wait_ms(view: &PartitionView<'_>, key: &[u8]) -> ReadResult {
    let state = QueueState::decode(&view.collection(key, Kind::Queue)?.metadata)?;
    Ok(match state.next_timer {
        _ if state.leasable_count() > 0 => Reply::AVAILABLE,
        u64::MAX => Reply::Nil,
        time => Reply::from_count(time.saturating_sub(view.now.0)),
    })
}

/// Returns the ids and reasons of the oldest dead letters.
fn dead_letters(queue: &dyn Elements, count: u32) -> Result<Vec<(u64, Option<Bytes>)>> {
    map_range(queue, (b"D", Some(b"E")), count.min(MESSAGES_MAX) as usize, |element, reason| {
        (id_of(element), Some(Bytes::copy_from_slice(reason)))
    })
}

/// Builds an array of as many messages as fit in one reply.
fn messages(
    queue: &dyn Elements,
    messages: impl IntoIterator<Item = (u64, Option<Bytes>)>,
) -> Result<Reply> {
    let mut replies = Vec::new();
    let mut bytes = 0;
    for (id, note) in messages {
        if bytes > RUN_REPLY_BYTES {
            break;
        }
        let Some(status) = load_status(queue, id)? else { continue };
        let reply = message_reply(queue, id, status, note)?;
        bytes += reply.value_bytes();
        replies.push(reply);
    }
    Ok(Reply::Array(replies))
}

fn lengths(queue: &dyn Elements, state: &QueueState, now: u64) -> Result<Reply> {
    let (leases_ended, delays_ended) = count_ended_waits(queue, state, now)?;
    let ready = state.ready_count() + leases_ended + delays_ended;
    let leased = state.leased.saturating_sub(leases_ended);
    let delayed = state.delayed.saturating_sub(delays_ended) + state.blocked;
    Ok(Reply::of(QueueLengths { ready, leased, delayed, dead: state.dead }))
}

/// Counts the leases and the delays that have ended by `now` but whose timers have not fired yet.
fn count_ended_waits(queue: &dyn Elements, state: &QueueState, now: u64) -> Result<(u64, u64)> {
    let mut leases = 0;
    let mut delays = 0;
    if now < state.next_timer {
        return Ok((leases, delays));
    }

    let from = timer(state.timers_done_until, &Timer::EndWait(0));
    let mut examined = 0;
    queue.visit_prefix(b"T", &from, &mut |element, message_state| match parse_timer(element) {
        Some((time, timer)) if time <= now && examined < DUE_COUNTED_MAX => {
            // Timers of every kind count towards the limit, because all messages in an idle queue
            // may have expired.
            examined += 1;
            if let Timer::EndWait(_) = timer {
                let is_lease = message_state.first() == Some(&(MessageState::Leased as u8));
                *if is_lease { &mut leases } else { &mut delays } += 1;
            }
            ControlFlow::Continue(())
        }
        _ => ControlFlow::Break(()),
    })?;
    Ok((leases, delays))
}
