//! A line that shows the progress of a command.

use std::io::{IsTerminal as _, Write as _};

/// A line on the standard error: overwritten on a terminal, repeated in a log.
pub(crate) struct ProgressLine {
    over: bool,
    shown: String,
}

impl ProgressLine {
    /// Nothing is shown yet.
    pub(crate) fn new() -> ProgressLine {
        ProgressLine { over: std::io::stderr().is_terminal(), shown: String::new() }
    }

    /// Prints a line that stays, in place of any progress on a terminal.
    pub(crate) fn interrupt(words: &str) {
        let erase = if std::io::stderr().is_terminal() { "\r\x1b[2K" } else { "" };
        let _ = writeln!(std::io::stderr(), "{erase}{words}");
    }

    /// Whether it is on a terminal.
    pub(crate) fn is_live(&self) -> bool {
        self.over
    }

    /// Shows `words` instead of what is shown.
    pub(crate) fn show(&mut self, words: &str) {
        if self.shown == words {
            return;
        }
        let mut out = std::io::stderr().lock();
        // A terminal that is gone must not end the wait.
        let _ = if self.over {
            write!(out, "\r\x1b[2K{words}").and_then(|()| out.flush())
        } else {
            writeln!(out, "{words}")
        };
        words.clone_into(&mut self.shown);
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.over && !self.shown.is_empty() {
            let _ = write!(std::io::stderr(), "\r\x1b[2K");
        }
    }
}
