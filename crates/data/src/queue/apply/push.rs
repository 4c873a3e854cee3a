//! Adds messages, and tracks the ids that producers give them.
//!
//! The invariant is that **an id's row refers to at most one message, which is called its holder.**
//! The row of a recent id is forgotten by a timer. The row of a unique id is removed together with
//! its holder, or is taken over by a new message. A message that outlives its row moves to the
//! [id index](super::id_index).

use bytes::Bytes;

use super::Queue;
use crate::apply::context::{WriteError, WriteResult};
use crate::apply::unique_ids::UniqueIds;
use crate::collection::Elements;
use crate::queue::inspection::MessageState;
use crate::queue::job::{Job, Uniqueness};
use crate::queue::layout::{
    Holder, JobStatus, Naming, Status, Timer, body, deduplication, encode_body, load_holder,
    load_status, messages_with_id, name_of, removed, timer, token,
};
use crate::queue::operation::MESSAGES_MAX;
use crate::queue::results::{AddOutcome, Added};
use crate::queue::settings::QueueSetting;
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::Result;
use flin_storage::mutant::{Bug, is_active};

/// The minimum time for which a token is remembered. It exceeds the time for which clients retry.
const TOKEN_MS_MIN: u64 = 60_000;

/// What a new job does about the earlier messages with the same id.
enum Conflict {
    /// The id is free.
    None,
    /// The job is a duplicate of this message.
    Duplicate(u64),
    /// The job replaces these messages.
    Replaces(Vec<(u64, Status)>),
}

impl Queue<'_> {
    /// Pushes messages that share their options, and returns their ids.
    pub(super) fn push_all(
        &mut self,
        jobs: impl ExactSizeIterator<Item = Job>,
        ids: &mut UniqueIds<'_>,
    ) -> WriteResult {
        let mut pushed = Vec::with_capacity(jobs.len());
        for job in jobs {
            pushed.push(match self.push(job, ids) {
                // Once any message has been pushed, the reply must include its id, so report later
                // errors per message.
                Err(WriteError::Refused(refusal)) if !pushed.is_empty() => refusal.into(),
                added => Reply::Int(added?.id as i64),
            });
        }
        Ok(Reply::Array(pushed))
    }

    /// Adds jobs, and returns the result or the rejection for each of them.
    pub(super) fn add_all(&mut self, jobs: Vec<Job>, ids: &mut UniqueIds<'_>) -> Result<Reply> {
        let mut results = Vec::with_capacity(jobs.len());
        for job in jobs {
            results.push(match self.add_once(job, ids) {
                Ok(added) => Reply::of(added),
                Err(WriteError::Refused(refusal)) => refusal.into(),
                Err(WriteError::Engine(error)) => return Err(error),
            });
        }
        Ok(Reply::Array(results))
    }

    /// Adds a job, unless its token shows that the request is a retry.
    fn add_once(&mut self, mut job: Job, ids: &mut UniqueIds<'_>) -> WriteResult<Added> {
        let element = job.token.take().map(|value| token(&value));
        if let Some(element) = &element
            && let Some(first_result) = self.recall(element)?
            && !is_active(Bug::IgnoreTokens)
        {
            return Ok(first_result);
        }

        self.check_delay(job.delay_ms, job.ttl_ms)?;
        let added = self.push(job, ids)?;

        if let Some(element) = element {
            let window_ms = self.setting(QueueSetting::DeduplicationMs).max(TOKEN_MS_MIN);
            self.remember(element, self.now.saturating_add(window_ms), added)?;
        }
        Ok(added)
    }

    /// Rejects a message that would expire before its delay has elapsed.
    pub(super) fn check_delay(&self, delay_ms: u64, ttl_ms: Option<u64>) -> WriteResult<()> {
        let ttl_ms = ttl_ms.unwrap_or(self.setting(QueueSetting::RetentionMs));
        let outlasts = self.state.is_format_4() && (1..=delay_ms).contains(&ttl_ms);
        if outlasts { Err(Refusal::DelayOutlastsTtl.into()) } else { Ok(()) }
    }

    pub(super) fn push(&mut self, job: Job, ids: &mut UniqueIds<'_>) -> WriteResult<Added> {
        let Job { message, uniqueness, priority, delay_ms, ttl_ms, timeout_ms, .. } = job;
        let mut holder = None;
        let mut predecessors = Vec::new();
        if let Some(name) = &message.deduplication {
            holder = load_holder(&self.elements, name)?;
            match self.find_conflict(name, holder, uniqueness)? {
                Conflict::Duplicate(id) => return Ok(Added { id, outcome: AddOutcome::Duplicate }),
                Conflict::Replaces(messages) => predecessors = messages,
                Conflict::None => {}
            }
        }

        // Make every check before a predecessor is removed, so that a rejection loses nothing.
        let frees_room =
            predecessors.iter().any(|(_, status)| status.state != MessageState::Leased);
        let limit = self.setting(QueueSetting::MaxLength);
        if !frees_room && limit > 0 && self.state.live_count() >= limit && !self.drop_oldest()? {
            return Err(Refusal::QueueFull.into());
        }
        let id = ids.next().ok_or(Refusal::BatchTooLarge)?;
        for (old_id, status) in predecessors {
            self.withdraw(old_id, status, Naming::Superseded)?;
        }

        let encoded = encode_body(&message);
        let ttl_ms = ttl_ms.unwrap_or(self.setting(QueueSetting::RetentionMs));
        let expires = if ttl_ms > 0 { self.now.saturating_add(ttl_ms) } else { 0 };
        let has_window = self.setting(QueueSetting::DeduplicationMs) > 0;
        let naming = match (&message.deduplication, uniqueness) {
            (Some(_), Uniqueness::Unique | Uniqueness::Replace) => Naming::Unique,
            (Some(_), _) if self.state.is_format_6() && !has_window => Naming::Retained,
            (Some(_), Uniqueness::Recent) if self.state.is_format_5() => Naming::Recent,
            _ => Naming::None,
        };
        let new = Status {
            priority,
            state: MessageState::Ready,
            deliveries: 0,
            forgiven: 0,
            until: if delay_ms > 0 { self.now.saturating_add(delay_ms) } else { 0 },
            expires,
            bytes: encoded.len() as u64,
            group: message.group_number(),
            job: JobStatus { naming, timeout_ms, deadline: 0 },
        };

        self.state.pinned += u64::from(new.is_pinned());
        self.elements.insert_new(body(id), encoded);
        if expires > 0 {
            self.set_timer(expires, &Timer::Expire(id), Bytes::new());
        }
        if let Some(name) = message.deduplication {
            self.assign_name(name, holder, id, naming)?;
        }
        self.enqueue(id, None, new)?;

        Ok(Added { id, outcome: if frees_room { AddOutcome::Replaced } else { AddOutcome::Added } })
    }

    fn find_conflict(
        &self,
        name: &Bytes,
        holder: Option<Holder>,
        uniqueness: Uniqueness,
    ) -> WriteResult<Conflict> {
        if uniqueness == Uniqueness::Recent {
            return Ok(self.find_recent_conflict(holder)?);
        }

        let mut messages = messages_with_id(&self.elements, &self.state, name, self.now)?;
        let is_complete = messages.len() <= MESSAGES_MAX as usize;
        messages.retain(|(_, status)| status.will_run(self.now));

        match messages.first() {
            Some((id, _)) if uniqueness == Uniqueness::Unique => Ok(Conflict::Duplicate(*id)),
            _ if !is_complete => Err(Refusal::TooManyWithId.into()),
            Some(_) => Ok(Conflict::Replaces(messages)),
            None => Ok(Conflict::None),
        }
    }

    /// Finds the conflict of a job that is neither unique nor a replacement.
    fn find_recent_conflict(&self, holder: Option<Holder>) -> Result<Conflict> {
        let Some(holder) = holder.filter(|holder| holder.until > self.now) else {
            return Ok(Conflict::None);
        };
        let id = holder.id;

        let is_duplicate = if holder.is_unique() {
            load_status(&self.elements, id)?.is_some_and(|status| status.will_run(self.now))
        } else {
            !self.state.is_format_5() || self.elements.get(&removed(id))?.is_none()
        };
        Ok(if is_duplicate { Conflict::Duplicate(id) } else { Conflict::None })
    }

    /// Makes the message `id` the holder of `name`, in place of the `previous` holder.
    fn assign_name(
        &mut self,
        name: Bytes,
        previous: Option<Holder>,
        id: u64,
        naming: Naming,
    ) -> Result<()> {
        if let Some(previous) = previous.filter(|_| self.state.is_format_5()) {
            self.forget_name(&name, previous)?;
            self.retain_name(&name, previous.id)?;
        }
        self.unindex_dead_letter(&name)?;

        if naming == Naming::Unique {
            self.elements.put(deduplication(&name), Holder::unique(id).to_bytes())?;
            self.elements.insert_new(name_of(id), name);
            return Ok(());
        }
        if naming == Naming::Retained {
            self.elements.insert_new(name_of(id), name.clone());
            return self.index(&name, id);
        }

        let window_ms = self.setting(QueueSetting::DeduplicationMs);
        if window_ms > 0 {
            let until = self.now.saturating_add(window_ms);
            self.elements.put(deduplication(&name), Holder { until, id }.to_bytes())?;
            self.set_timer(until, &Timer::Forget(name), Bytes::new());
        }
        Ok(())
    }

    /// Removes the row of an id, along with its timer.
    fn forget_name(&mut self, name: &Bytes, holder: Holder) -> Result<()> {
        self.elements.remove(deduplication(name))?;
        if !holder.is_unique() {
            self.elements.remove(timer(holder.until, &Timer::Forget(name.clone())))?;
        }
        Ok(())
    }

    /// Takes its id from a message that is being removed or withdrawn. The row of a recent id
    /// stays until its window ends.
    pub(super) fn release_name(&mut self, id: u64, status: Status) -> Result<()> {
        let has_name_row = match status.job.naming {
            Naming::Unique | Naming::Retained => true,
            Naming::Superseded => self.state.is_format_6(),
            Naming::None | Naming::Recent | Naming::Cancelled => false,
        };
        if !has_name_row {
            return Ok(());
        }

        let Some(name) = self.elements.remove(name_of(id))? else { return Ok(()) };
        if load_holder(&self.elements, &name)? == Some(Holder::unique(id)) {
            self.elements.remove(deduplication(&name))?;
        }
        self.unindex(&name, id)
    }

    /// Gives a dead letter that is being redriven its id back. A unique message becomes the id's
    /// holder again if the id has none.
    pub(super) fn reclaim_name(&mut self, id: u64, status: Status) -> Result<()> {
        if !matches!(status.job.naming, Naming::Unique | Naming::Retained) {
            return Ok(());
        }
        let Some(name) = self.elements.get(&name_of(id))? else { return Ok(()) };

        // Take the id over from a dead letter that is not unique, as a push would. That message
        // then has a row with its id, so a later redrive can tell that it has to wait.
        if self.state.is_format_6()
            && status.job.naming == Naming::Unique
            && let Some(holder) = load_holder(&self.elements, &name)?
            && !holder.is_unique()
            && let Some(held) = load_status(&self.elements, holder.id)?
            && held.state == MessageState::Dead
        {
            self.forget_name(&name, holder)?;
            self.retain_name(&name, holder.id)?;
        }

        match load_holder(&self.elements, &name)? {
            None if status.job.naming == Naming::Unique => {
                self.elements.insert_new(deduplication(&name), Holder::unique(id).to_bytes());
                self.unindex(&name, id)
            }
            Some(holder) if holder.id == id => Ok(()),
            _ if self.state.is_format_6() => self.index(&name, id),
            _ => Ok(()),
        }
    }

    /// Removes a message at a client's request, unless it is leased. Returns whether it did.
    ///
    /// The message's id must then be free. A recent id cannot be looked up by message, because
    /// that would cost every push another row, so the message is marked as removed instead.
    pub(super) fn remove_on_request(&mut self, id: u64, status: Status) -> Result<bool> {
        let is_removed = self.remove(id, status)?;
        let window_ms = self.setting(QueueSetting::DeduplicationMs);
        if is_removed && status.job.naming == Naming::Recent && window_ms > 0 {
            self.remember(removed(id), self.now.saturating_add(window_ms), true)?;
        }
        Ok(is_removed)
    }

    /// Removes the messages that have the id `name`, and returns their number. If `only` is given,
    /// all other messages stay.
    pub(super) fn cancel(&mut self, name: &Bytes, only: Option<u64>) -> Result<usize> {
        let holder = load_holder(&self.elements, name)?;
        let mut messages = messages_with_id(&self.elements, &self.state, name, self.now)?;
        if let Some(only) = only {
            messages.retain(|(id, _)| *id == only);
        }

        for (id, status) in messages.iter().copied() {
            self.withdraw(id, status, Naming::Cancelled)?;
            if let Some(holder) = holder.filter(|holder| holder.id == id) {
                self.forget_name(name, holder)?;
            }
        }
        Ok(messages.len())
    }

    /// Removes a message that has been replaced or cancelled. A leased message is only marked with
    /// `naming`, and is removed when its lease ends, so that its FIFO group does not move on while
    /// a worker is still busy with it.
    fn withdraw(&mut self, id: u64, old: Status, naming: Naming) -> Result<()> {
        if self.remove(id, old)? {
            return Ok(());
        }

        // From feature level 6, a replaced message keeps its id for as long as it is running.
        if naming == Naming::Cancelled || !self.state.is_format_6() {
            self.release_name(id, old)?;
        }
        let new = Status { job: JobStatus { naming, ..old.job }, ..old };
        self.state.pinned = self.state.pinned.saturating_sub(old.is_pinned().into());
        self.state.pinned += u64::from(new.is_pinned());
        self.set_status(id, Some(old), new);
        Ok(())
    }
}
