//! Maintains the id index, which finds the messages that an id's own row no longer refers to.
//!
//! Most messages are gone before their deduplication window ends, and never cost a row here. From
//! feature level 6, a message enters the index if it is still in the queue when its window ends or
//! when a newer message takes over its id.
//!
//! There are two invariants:
//!
//! - **A message that can still run is either its id's holder or in the index,** unless it has been
//!   cancelled or had lost its id before feature level 6.
//! - **A dead letter is in the index only while no other message with its id is.** A job that fails
//!   every day therefore does not make its id slower to look up. The dead letter keeps the row that
//!   names its id, and returns to the index if it is redriven.

use bytes::Bytes;

use super::Queue;
use crate::collection::{Elements, Stored};
use crate::queue::inspection::MessageState;
use crate::queue::layout::{
    IndexedMessages, JobStatus, Naming, Status, id_index, later_in_index, later_indexed_ids,
    load_indexed, load_status, name_of,
};
use flin_storage::engine::{EngineError, Result};

impl Queue<'_> {
    /// Moves the former holder of `name` to the index, if that message still exists.
    pub(super) fn retain_name(&mut self, name: &Bytes, id: u64) -> Result<()> {
        if !self.state.is_format_6() {
            return Ok(());
        }
        let Some(old) = load_status(&self.elements, id)? else { return Ok(()) };

        self.elements.put(name_of(id), name.clone())?;
        if matches!(old.job.naming, Naming::None | Naming::Recent) {
            let job = JobStatus { naming: Naming::Retained, ..old.job };
            self.set_status(id, Some(old), Status { job, ..old });
        }

        self.index(name, id)?;
        if old.state == MessageState::Dead {
            self.unindex_unless_alone(name, id)?;
        }
        Ok(())
    }

    /// Adds a message to the index, in place of a dead letter with the same id.
    pub(super) fn index(&mut self, name: &Bytes, id: u64) -> Result<()> {
        self.unindex_dead_letter(name)?;

        let indexed = match load_indexed(&self.elements, &self.state, name)? {
            None => {
                self.state.indexed_ids += 1;
                IndexedMessages { first: id, later: 0 }
            }
            Some(IndexedMessages { first, later }) => {
                debug_assert_ne!(first, id, "a message must not be indexed twice");
                self.elements.insert_new(later_in_index(name, first.max(id)), Bytes::new());
                IndexedMessages { first: first.min(id), later: later + 1 }
            }
        };
        self.elements.put(id_index(name), indexed.encode()).map(drop)
    }

    /// Removes a message from the index, if it is there.
    pub(super) fn unindex(&mut self, name: &Bytes, id: u64) -> Result<()> {
        let Some(mut indexed) = load_indexed(&self.elements, &self.state, name)? else {
            return Ok(());
        };
        if indexed.first == id && indexed.later == 0 {
            self.state.indexed_ids -= 1;
            return self.elements.remove(id_index(name)).map(drop);
        }

        // Remove the message's own row or, if it is the first, the row of its successor.
        let mut vacated = id;
        if indexed.first == id {
            let next = later_indexed_ids(&self.elements, name, indexed, 1)?.pop();
            let missing = || EngineError::new("read the id index", "a message is missing");
            vacated = next.ok_or_else(missing)?;
            indexed.first = vacated;
        }

        if self.elements.remove(later_in_index(name, vacated))?.is_some() {
            indexed.later -= 1;
            self.elements.put(id_index(name), indexed.encode())?;
        }
        Ok(())
    }

    /// Removes the dead letter that the index has for `name`, if there is one.
    pub(super) fn unindex_dead_letter(&mut self, name: &Bytes) -> Result<()> {
        if let Some(indexed) = load_indexed(&self.elements, &self.state, name)?
            && let Some(status) = load_status(&self.elements, indexed.first)?
            && status.state == MessageState::Dead
        {
            self.unindex(name, indexed.first)?;
        }
        Ok(())
    }

    /// Updates the index for a message that has just become a dead letter.
    pub(super) fn note_death(&mut self, id: u64) -> Result<()> {
        if self.state.indexed_ids > 0
            && let Some(name) = self.elements.get(&name_of(id))?
        {
            self.unindex_unless_alone(&name, id)?;
        }
        Ok(())
    }

    fn unindex_unless_alone(&mut self, name: &Bytes, id: u64) -> Result<()> {
        match load_indexed(&self.elements, &self.state, name)? {
            Some(indexed) if indexed.later > 0 => self.unindex(name, id),
            _ => Ok(()),
        }
    }
}
