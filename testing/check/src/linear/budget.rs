//! The step budget of a search.

/// The number of remaining steps.
pub(super) struct Budget(pub u64);

/// The error that indicates that the step budget is used up.
pub(super) struct Exhausted;

impl Budget {
    pub fn spend(&mut self) -> Result<(), Exhausted> {
        self.0 = self.0.checked_sub(1).ok_or(Exhausted)?;
        Ok(())
    }
}
