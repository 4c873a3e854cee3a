//! The `flin watch` command, which repeats another command.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use tokio::time::sleep;

use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::{Format, write};
use crate::shell::ShellLine;
use crate::units::parse_ms;

/// The escape sequence that moves the cursor to the top of the screen and clears everything below
/// it.
const CLEAR: &[u8] = b"\x1b[H\x1b[J";

/// The command to repeat, and the interval.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// The interval between runs, such as 2s
    #[arg(long = "every", value_name = "TIME", default_value = "2s", value_parser = parse_interval)]
    every_ms: u64,
    /// The command without the leading `flin`, such as: queue status mails
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// Parses the interval between runs.
pub(crate) fn parse_interval(text: &str) -> Result<u64, &'static str> {
    parse_ms(text).ok().filter(|ms| *ms >= 100).ok_or("expected a duration of at least 100ms")
}

/// Removes the option `name` from a command's words, wherever it appears, and returns its value. An
/// option without a value is left in place.
fn take_option(words: &mut Vec<String>, name: &str) -> Option<String> {
    let with_value = format!("{name}=");
    if let Some(at) = words.iter().position(|word| word.starts_with(&with_value)) {
        return Some(words.remove(at).split_off(with_value.len()));
    }
    let at = words.iter().position(|word| word == name).filter(|at| at + 1 < words.len())?;
    words.remove(at);
    Some(words.remove(at))
}

impl Watch {
    /// Repeats the command until the user interrupts it. If the cluster does not respond, prints
    /// the error and continues.
    ///
    /// # Errors
    /// Fails if the command is invalid.
    pub(crate) async fn run(mut self, connection: &Connection, output: Format) -> Result<()> {
        if let Some(every) = take_option(&mut self.command, "--every") {
            let wrong = |reason| Failure::Invalid(format!("--every {every}: {reason}"));
            self.every_ms = parse_interval(&every).map_err(wrong)?;
        }

        let is_terminal = io::stdout().is_terminal();
        loop {
            let ShellLine { command, output: line_output } = ShellLine::parse(&self.command)?;
            if !command.is_read_only() {
                let message = "only read-only commands can be repeated";
                return Err(Failure::Invalid(message.to_owned()));
            }

            if is_terminal {
                write(CLEAR)?;
            }
            match command.run(connection, line_output.unwrap_or(output)).await {
                Err(failure) if failure.is_transient() => failure.report(),
                result => result?,
            }
            sleep(Duration::from_millis(self.every_ms)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn option_is_found_after_the_command() {
        for line in ["queue status q --every 1s", "queue status --every=1s q"] {
            let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(take_option(&mut words, "--every").as_deref(), Some("1s"), "{line}");
            assert_eq!(words, ["queue", "status", "q"]);
        }
        let mut words = vec!["status".to_owned(), "--every".to_owned()];
        assert_eq!(take_option(&mut words, "--every"), None);
        assert_eq!(words.len(), 2);
    }
}
