//! Manages a queue's ready messages. The first ids of each rank (its head) are stored in the
//! record, and the rest are stored as elements.

use bytes::Bytes;

use super::Queue;
use crate::queue::layout::{first_ids_after_head, load_status, ready};
use crate::queue::settings::QueueSetting;
use crate::queue::state::HEAD_MAX;
use crate::timers::record::at_once;
use flin_storage::engine::Result;

impl Queue<'_> {
    /// Takes a message out of the ready messages.
    pub(super) fn remove_ready(&mut self, rank: usize, id: u64) {
        let messages = &mut self.state.ready[rank];
        messages.count = messages.count.saturating_sub(1);
        match messages.head.binary_search(&id) {
            Ok(index) => drop(messages.head.remove(index)),
            Err(_) => self.elements.remove_existing(ready(rank, id), 0),
        }
    }

    /// Like [`Queue::remove_ready`], but for the first message of a rank, so that later scans can
    /// start after it.
    pub(super) fn remove_first_ready(&mut self, rank: usize, id: u64) {
        self.remove_ready(rank, id);
        let first = &mut self.state.ready[rank].first;
        *first = (*first).max(id + 1);
    }

    pub(super) fn add_ready(&mut self, rank: usize, id: u64) {
        let is_format_4 = self.state.is_format_4();
        let messages = &mut self.state.ready[rank];
        let behind_head = messages.count_after_head();
        messages.count += 1;

        // The id that does not fit in the head and must be stored as an element.
        let mut behind = Some(id);
        // Storing an old id as an element would force scans to pass over the tombstones of all
        // later ids.
        let is_before_elements = is_format_4 && id < messages.first;
        if behind_head == 0
            || is_before_elements
            || messages.head.last().is_some_and(|last| id < *last)
        {
            let index = messages.head.partition_point(|other| *other < id);
            messages.head.insert(index, id);
            behind = if messages.head.len() > HEAD_MAX { messages.head.pop() } else { None };
        }

        if let Some(id) = behind {
            // If this is the only id outside the head, scans can skip every tombstone before it.
            messages.first = if behind_head == 0 { id } else { messages.first.min(id) };
            self.elements.insert_new(ready(rank, id), Bytes::new());
        }
    }

    /// Finds the highest priority that has ready messages and, if its head is empty, refills the
    /// head from that priority's first elements.
    pub(super) fn refill_head(&mut self) -> Result<()> {
        let Some(rank) = self.state.ready.iter().position(|ready| ready.count > 0) else {
            return Ok(());
        };
        let messages = &self.state.ready[rank];
        if !messages.head.is_empty() {
            return Ok(());
        }

        let count = messages.count.min(HEAD_MAX as u64) as usize;
        let head = first_ids_after_head(&self.elements, &self.state, rank, count)?;
        for id in &head {
            self.elements.remove_existing(ready(rank, *id), 0);
        }

        let messages = &mut self.state.ready[rank];
        messages.first = head.last().map_or(messages.first, |last| last + 1);
        messages.head = head;
        Ok(())
    }

    /// Drops the oldest ready message with the lowest priority, if the queue is configured to do
    /// so. Returns whether a message was dropped to free up capacity.
    pub(super) fn drop_oldest(&mut self) -> Result<bool> {
        if self.setting(QueueSetting::DropOldest) == 0 {
            return Ok(false);
        }

        let Some(rank) = self.state.ready.iter().rposition(|ready| ready.count > 0) else {
            return Ok(false);
        };
        let id = match self.state.ready[rank].head.first() {
            Some(id) => Some(*id),
            None => first_ids_after_head(&self.elements, &self.state, rank, 1)?.pop(),
        };
        let Some(id) = id else { return Ok(false) };
        let Some(status) = load_status(&self.elements, id)? else { return Ok(false) };

        self.remove_first_ready(rank, id);
        self.remove_message(id, status)?;
        self.activate_successors().map(|()| true)
    }

    /// Drops messages until the queue is within its length limit, which may have been lowered. If
    /// the budget runs out, the remaining work is scheduled to be due immediately.
    pub(super) fn shrink(&mut self) -> Result<()> {
        let limit = self.state.settings.drop_threshold().unwrap_or(u64::MAX);
        while self.state.live_count() > limit && self.state.ready_count() > 0 {
            if self.budget == 0 {
                self.state.next_timer = self.state.next_timer.min(at_once(self.now));
                break;
            }
            self.budget -= 1;
            self.drop_oldest()?;
        }
        Ok(())
    }
}
