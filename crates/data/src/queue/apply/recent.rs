//! Stores rows that are only needed for a while, such as the results of requests that a client may
//! retry.
//!
//! Each row starts with its expiry time, and has exactly one timer. Renewing a row leaves the timer
//! alone, because a worker renews its row with every lease. A timer that fires too early is set
//! again instead.

use bytes::Bytes;

use super::Queue;
use crate::codec::{Decoder, Wire};
use crate::collection::{Elements, Stored, load};
use crate::queue::layout::Timer;
use flin_storage::engine::{EngineError, Result};

impl Queue<'_> {
    /// Stores `value` in `element` until the time `until`.
    pub(super) fn remember(&mut self, element: Bytes, until: u64, value: impl Wire) -> Result<()> {
        let is_new = self.elements.put(element.clone(), (until, value).encode())?;
        if is_new {
            self.set_timer(until, &Timer::Discard(element), Bytes::new());
        }
        Ok(())
    }

    /// Returns the value that is stored in `element`, if any.
    pub(super) fn recall<T: Wire>(&self, element: &[u8]) -> Result<Option<T>> {
        let row: Option<(u64, T)> = load(&self.elements, element)?;
        Ok(row.map(|(_, value)| value))
    }

    /// Removes a row whose timer has fired, unless the row has been renewed.
    pub(super) fn discard(&mut self, element: Bytes) -> Result<()> {
        let Some(row) = self.elements.get(&element)? else { return Ok(()) };
        let until = Decoder::new(row.clone()).varint();
        let until = until.map_err(|error| EngineError::new("read a queue", error))?;

        if until > self.now {
            self.set_timer(until, &Timer::Discard(element), Bytes::new());
        } else {
            self.elements.remove_existing(element, row.len());
        }
        Ok(())
    }
}
