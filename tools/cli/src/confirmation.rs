//! The flag `--yes` of commands that remove data.

use clap::Args;

use crate::failure::{Failure, Result};

/// Whether the removal is confirmed.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Confirmation {
    /// Do it, although it cannot be undone
    #[arg(long)]
    yes: bool,
}

impl Confirmation {
    /// Checks that the removal of `what` is confirmed.
    ///
    /// # Errors
    /// [`Failure::Unconfirmed`], which names what would be lost.
    pub(crate) fn require(self, what: &str) -> Result<()> {
        let words = || format!("this removes {what}; add --yes to confirm");
        if self.yes { Ok(()) } else { Err(Failure::Unconfirmed(words())) }
    }
}
