//! A status line that shows the progress of a command.

use std::io::{IsTerminal as _, Write as _};

/// A progress line on standard error. On a terminal, each update overwrites the line. Otherwise,
/// each update is printed on a new line.
pub(crate) struct ProgressLine {
    over: bool,
    shown: String,
}

impl ProgressLine {
    /// Creates a progress line without printing anything.
    pub(crate) fn new() -> ProgressLine {
        ProgressLine { over: std::io::stderr().is_terminal(), shown: String::new() }
    }

    /// Prints a permanent line. On a terminal, it replaces the current progress line.
    pub(crate) fn interrupt(words: &str) {
        let erase = if std::io::stderr().is_terminal() { "\r\x1b[2K" } else { "" };
        let _ = writeln!(std::io::stderr(), "{erase}{words}");
    }

    /// Returns whether the line is shown on a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        self.over
    }

    /// Replaces the displayed text with `words`.
    pub(crate) fn show(&mut self, words: &str) {
        if self.shown == words {
            return;
        }
        let mut out = std::io::stderr().lock();
        // Ignore write errors, so that the command keeps waiting even if the terminal goes away.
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
