//! Expires keys, and recovers from a system clock that was ahead.

use flin_data::operation::{CLOCK_TOLERANCE_MS, DatabaseWrite, Write};
use flin_data::read::has_due_work;
use flin_storage::ids::Timestamp;
use tracing::warn;

use super::write::Request;
use super::{Database, Writer};
use crate::batch::PARTITION;
use crate::error::Result;
use crate::value_log::ValueDisk;

/// The maximum number of expired keys that a single write removes.
const EXPIRED_PER_WRITE_MAX: u32 = 1_000;

impl<D: ValueDisk> Database<D> {
    /// Removes some of the keys that have expired. Returns whether there were any.
    pub fn remove_expired(&self) -> Result<bool> {
        // Searching can take a while, so writers are blocked only if there is something to remove.
        let due_from = self.with_writer(|writer| Ok(writer.state.due_from))?;
        if !has_due_work(&self.engine, PARTITION, due_from, self.clock.now())? {
            return Ok(false);
        }

        self.admit_deletion()?;
        self.with_writer(|writer| self.expire_some(writer))
    }

    /// Resets the database's time to the system clock if the system clock is far behind. Otherwise,
    /// nothing would expire until the system clock caught up.
    pub fn follow_system_clock(&self) -> Result<()> {
        if self.clock.lead_ms() <= CLOCK_TOLERANCE_MS {
            return Ok(());
        }

        self.with_writer(|writer| {
            let lead_ms = self.clock.lead_ms();
            if lead_ms <= CLOCK_TOLERANCE_MS || writer.state.restore.is_running {
                return Ok(());
            }

            // Readers may have seen these keys expire, so they must not come back.
            while self.expire_some(writer)? {}

            let ahead = self.clock.now();
            self.clock.reset();
            self.reset_stored_time(writer).inspect_err(|_| self.clock.advance_to(ahead))?;
            warn!(
                lead_ms,
                "the system clock was set back, and an embedded database's time follows \
                it"
            );
            Ok(())
        })
    }

    fn expire_some(&self, writer: &mut Writer) -> Result<bool> {
        let state = &writer.state;
        if state.restore.is_running
            || !has_due_work(&self.engine, PARTITION, state.due_from, self.clock.now())?
        {
            return Ok(false);
        }

        let expire = Write::ExpireDue { limit: EXPIRED_PER_WRITE_MAX };
        self.commit(writer, Request::Operation(expire))?.accepted()?;
        Ok(true)
    }

    fn reset_stored_time(&self, writer: &mut Writer) -> Result<()> {
        let Timestamp(stored_ms) = writer.state.last_time;
        if stored_ms > self.clock.now().0 {
            let reset = Write::Database(DatabaseWrite::ResetTime { tolerance_ms: 0 });
            self.commit(writer, Request::Operation(reset))?.accepted()?;
        }
        Ok(())
    }
}
