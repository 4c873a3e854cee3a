//! The `--yes` flag for commands that remove data.

use clap::Args;

use crate::failure::{Failure, Result};

/// The user's confirmation that data may be removed.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Confirmation {
    /// Confirm the operation, which cannot be undone
    #[arg(long)]
    yes: bool,
}

impl Confirmation {
    /// Checks that the user has confirmed the removal of `what`.
    ///
    /// # Errors
    /// Returns [`Failure::Unconfirmed`], which describes what would be lost.
    pub(crate) fn require(self, what: &str) -> Result<()> {
        let words = || format!("this removes {what}; add --yes to confirm");
        if self.yes { Ok(()) } else { Err(Failure::Unconfirmed(words())) }
    }
}
