//! Lets a handler declare the working memory that it keeps.

use super::tx::{Result, Tx};

impl Tx<'_, '_> {
    /// Declares that the handler keeps `bytes` more in memory.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<()> {
        Ok(self.transaction()?.hold(bytes)?)
    }

    /// Declares that the handler has freed `bytes`.
    pub(crate) fn release(&mut self, bytes: usize) -> Result<()> {
        self.transaction()?.release(bytes);
        Ok(())
    }

    /// Runs `steps`, whose replies are about to be dropped. The caller must [hold](Tx::hold) what
    /// it keeps of them.
    pub(crate) fn transiently<T>(
        &mut self,
        steps: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let held_bytes = self.transaction()?.held_bytes();
        let result = steps(self);
        self.transaction()?.set_held_bytes(held_bytes);
        result
    }
}
