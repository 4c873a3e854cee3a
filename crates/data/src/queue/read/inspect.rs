//! Serves an [`Inspection`].

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::collection::Elements;
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::inspection::{Inspection, MessagePosition, MessageState, REASON_START_BYTES};
use crate::queue::layout::{
    DEAD_LETTER_SCAN_LIMIT, Holder, Naming, Status, Timer, blocked, dead, deduplication, id_of,
    load_body, load_status, name_of, parse_timer, ready, reason_contains, timer,
};
use crate::queue::results::{MessageDescription, MessagePage};
use crate::queue::state::{QueueState, RANKS};
use crate::reply::Reply;
use flin_storage::engine::Result;

/// The maximum number of messages in a page.
const PAGE_MESSAGES_MAX: u32 = 200;
/// The length to which a page truncates payloads, and the maximum length of a reason's label.
const PREVIEW_BYTES: usize = 256;
/// The number of trailing bytes of a long reason that its label keeps.
const REASON_END_BYTES: usize = 100;
/// The size of the largest message whose body is loaded for a page.
const PREVIEWED_BYTES_MAX: u64 = 16 << 10;
/// The maximum number of distinct reasons that are counted.
const REASONS_MAX: usize = 100;

pub(super) fn read(
    queue: &dyn Elements,
    state: &QueueState,
    now: u64,
    inspection: &Inspection,
) -> Result<Reply> {
    match inspection {
        Inspection::List { state: wanted, from, count, reason } => {
            let mut page = Page::new(queue, state, *count, now);
            match wanted {
                MessageState::Ready => {
                    page.add_ready(*from)?;
                    page.add_waiting(MessageState::Ready, *from)?;
                }
                MessageState::Dead => page.add_dead(*from, reason)?,
                MessageState::Leased => page.add_waiting(*wanted, *from)?,
                MessageState::Delayed | MessageState::Blocked => {
                    page.add_waiting(MessageState::Delayed, *from)?;
                    page.add_blocked(*from)?;
                }
            }
            page.into_reply()
        }
        Inspection::Message { id } => match load_status(queue, *id)? {
            None => Ok(Reply::Nil),
            Some(status) => {
                let (headers, payload) = load_body(queue, *id)?;
                let reason = queue.get(&dead(*id))?;
                Ok(Reply::of(describe(*id, status, now, reason, Some(payload), headers)))
            }
        },
        Inspection::Reasons { containing } => reasons(queue, containing),
        Inspection::JobIds { ids } => job_ids(queue, ids),
    }
}

/// The number of elements and bytes that a scan has examined, used to bound its work.
#[derive(Default)]
struct Budget {
    elements: u32,
    bytes: usize,
}

impl Budget {
    /// Counts an element. Returns `false` if the budget was already exhausted.
    fn admits(&mut self, bytes: usize) -> bool {
        let has_room = self.elements < DEAD_LETTER_SCAN_LIMIT && self.bytes < PAGE_BYTES_MAX;
        self.elements += 1;
        self.bytes += bytes;
        has_room
    }
}

/// A page under construction, which collects message ids and the reasons of dead letters.
struct Page<'a> {
    queue: &'a dyn Elements,
    state: &'a QueueState,
    count: usize,
    now: u64,
    budget: Budget,
    found: Vec<(u64, Option<Bytes>)>,
    next: Option<MessagePosition>,
}

impl<'a> Page<'a> {
    fn new(queue: &'a dyn Elements, state: &'a QueueState, count: u32, now: u64) -> Self {
        let count = count.clamp(1, PAGE_MESSAGES_MAX) as usize;
        Page { queue, state, count, now, budget: Budget::default(), found: Vec::new(), next: None }
    }

    /// Ends the page before `position` if the page is full or its budget is exhausted.
    fn examine(&mut self, position: MessagePosition, bytes: usize) -> ControlFlow<()> {
        if self.found.len() < self.count && self.budget.admits(bytes) {
            return ControlFlow::Continue(());
        }
        self.next.get_or_insert(position);
        ControlFlow::Break(())
    }

    fn add_ready(&mut self, from: MessagePosition) -> Result<()> {
        let Page { queue, state, .. } = *self;
        for (rank, messages) in state.ready.iter().enumerate() {
            let at = |id| MessagePosition { order: rank as u64, id };
            let mut add = |id| {
                self.examine(at(id), 0)?;
                self.found.push((id, None));
                ControlFlow::Continue(())
            };

            let mut head = messages.head.iter().filter(|id| at(**id) >= from);
            if head.try_for_each(|id| add(*id)).is_break() {
                break;
            }

            if messages.count_after_head() > 0 && at(u64::MAX) >= from {
                let first = ready(rank, at(messages.first).max(from).id);
                queue.visit_prefix(&first[..2], &first, &mut |element, _| add(id_of(element)))?;
            }
        }
        Ok(())
    }

    /// Adds the messages that have a delay or lease timer. Messages whose wait has ended sort after
    /// all other ready messages, because timestamps are greater than ranks.
    fn add_waiting(&mut self, wanted: MessageState, from: MessagePosition) -> Result<()> {
        let state = self.state;
        let is_ready = wanted == MessageState::Ready;
        let (count, start) = match wanted {
            MessageState::Leased => (state.leased, self.now + 1),
            MessageState::Delayed => (state.delayed, self.now + 1),
            _ => (state.leased + state.delayed, state.timers_done_until.max(RANKS as u64)),
        };
        let from = from.max(MessagePosition { order: start, id: 0 });
        let first = timer(from.order, &Timer::EndWait(from.id));
        let end = is_ready.then(|| timer(self.now + 1, &Timer::EndWait(0)));
        let end = end.unwrap_or(Bytes::from_static(b"U"));
        if count == 0 || first >= end {
            return Ok(());
        }

        self.queue.visit_range(&first, Some(&end), &mut |element, message_state| {
            let Some((order, timer)) = parse_timer(element) else { return ControlFlow::Break(()) };
            let Timer::EndWait(id) = timer else {
                // Within a millisecond, all other timers sort after the timers that end a wait.
                let next = MessagePosition { order: order.saturating_add(1), id: 0 };
                return self.examine(next, element.len());
            };
            self.examine(MessagePosition { order, id }, 0)?;
            if is_ready || message_state.first() == Some(&(wanted as u8)) {
                self.found.push((id, None));
            }
            ControlFlow::Continue(())
        })
    }

    fn add_blocked(&mut self, from: MessagePosition) -> Result<()> {
        self.queue.visit_prefix(b"B", &blocked(from.order, from.id), &mut |element, _| {
            let order = id_of(&element[..element.len() - size_of::<u64>()]);
            let id = id_of(element);
            self.examine(MessagePosition { order, id }, 0)?;
            self.found.push((id, None));
            ControlFlow::Continue(())
        })
    }

    fn add_dead(&mut self, from: MessagePosition, part: &[u8]) -> Result<()> {
        self.queue.visit_prefix(b"D", &dead(from.id), &mut |element, reason| {
            let id = id_of(element);
            self.examine(MessagePosition { order: 0, id }, reason.len())?;
            if reason_contains(reason, part) {
                self.found.push((id, Some(label(reason))));
            }
            ControlFlow::Continue(())
        })
    }

    fn into_reply(self) -> Result<Reply> {
        let mut messages = Vec::with_capacity(self.found.len());
        for (id, reason) in self.found {
            let Some(status) = load_status(self.queue, id)? else { continue };
            let body = (status.bytes <= PREVIEWED_BYTES_MAX).then(|| load_body(self.queue, id));
            let payload = body.transpose()?.map(|(_, payload)| preview(&payload));
            messages.push(describe(id, status, self.now, reason, payload, Vec::new()));
        }
        Ok(Reply::of(MessagePage { next: self.next, messages }))
    }
}

fn reasons(queue: &dyn Elements, part: &[u8]) -> Result<Reply> {
    let mut budget = Budget::default();
    let mut is_complete = true;
    let mut matching = 0;
    let mut counts = BTreeMap::<Bytes, u64>::new();

    queue.visit_prefix(b"D", b"D", &mut |_, reason| {
        is_complete = budget.admits(reason.len());
        if !is_complete {
            return ControlFlow::Break(());
        }
        if reason_contains(reason, part) {
            matching += 1;
            let reason = label(reason);
            if counts.len() < REASONS_MAX || counts.contains_key(&reason) {
                *counts.entry(reason).or_default() += 1;
            }
        }
        ControlFlow::Continue(())
    })?;

    let row = |(reason, count)| Reply::Array(vec![Reply::Bytes(reason), Reply::from_count(count)]);
    let counts = Reply::Array(counts.into_iter().map(row).collect());
    Ok(Reply::Array(vec![Reply::Int(is_complete.into()), Reply::Int(matching), counts]))
}

fn job_ids(queue: &dyn Elements, ids: &[u64]) -> Result<Reply> {
    let mut names = Vec::new();
    let mut recent = BTreeMap::new();
    for (position, &id) in ids.iter().take(PAGE_MESSAGES_MAX as usize).enumerate() {
        names.push(queue.get(&name_of(id))?.map(|name| preview(&name)));
        if load_status(queue, id)?.is_some_and(|status| status.job.naming == Naming::Recent) {
            recent.insert(id, position);
        }
    }

    // During its window, an id that is not unique only has a row that points to the message.
    if !recent.is_empty() {
        let mut budget = Budget::default();
        let prefix = deduplication(b"");
        queue.visit_prefix(&prefix, &prefix, &mut |element, value| {
            if let Some(position) =
                Holder::parse(value).and_then(|holder| recent.remove(&holder.id))
            {
                names[position] = Some(preview(&element[prefix.len()..]));
            }
            if recent.is_empty() || !budget.admits(element.len()) {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(Reply::of(names))
}

fn preview(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&bytes[..bytes.len().min(PREVIEW_BYTES)])
}

/// Shortens a long reason. The end is kept because a stack trace often names its error there.
fn label(reason: &[u8]) -> Bytes {
    if reason.len() <= PREVIEW_BYTES {
        return Bytes::copy_from_slice(reason);
    }

    // Cut before a character, which is at most three bytes ahead in UTF-8.
    let boundary = |at: usize| (at..at + 3).find(|at| reason[*at] & 0xc0 != 0x80).unwrap_or(at + 3);
    let start = &reason[..boundary(REASON_START_BYTES)];
    let end = &reason[boundary(reason.len() - REASON_END_BYTES)..];
    let hash = format!(" #{:016x}", xxh3_64(reason));
    [start, "…".as_bytes(), end, hash.as_bytes()].concat().into()
}

fn describe(
    id: u64,
    status: Status,
    now: u64,
    reason: Option<Bytes>,
    payload: Option<Bytes>,
    headers: Vec<Bytes>,
) -> MessageDescription {
    let Status { state, deliveries, until: until_ms, expires: expires_ms, bytes, .. } = status;
    let state = match state {
        MessageState::Delayed | MessageState::Leased if until_ms <= now => MessageState::Ready,
        MessageState::Blocked => MessageState::Delayed,
        state => state,
    };
    MessageDescription {
        id,
        state,
        priority: status.priority.into(),
        deliveries,
        until_ms,
        expires_ms,
        bytes,
        reason,
        payload,
        headers,
    }
}
