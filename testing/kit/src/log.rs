//! Writes and reads the log files of child processes.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::{Command, Stdio};

/// The number of trailing output lines to show when a process fails.
pub const TAIL_LINES: usize = 30;
/// The number of bytes to read from the end of a log to find its last lines.
const TAIL_BYTES: u64 = 16 * 1024;

/// Makes `command` append its output and its errors to the log at `path`, and read no input.
///
/// # Errors
/// Fails if the log cannot be opened.
pub fn redirect(command: &mut Command, path: &Path) -> io::Result<()> {
    let file = File::options().create(true).append(true).open(path).map_err(|error| {
        io::Error::new(error.kind(), format!("open {}: {error}", path.display()))
    })?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    Ok(())
}

/// Returns a whole log. A log that does not exist yet is empty.
pub fn read(path: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// Prints the last lines of a log if this thread is panicking, so that a failed test shows them.
pub fn print_if_panicking(path: &Path) {
    if std::thread::panicking() {
        eprintln!("--- the end of {}\n{}", path.display(), tail_of_file(path));
    }
}

/// Returns the last `lines` lines of `text`.
pub fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.trim_end().lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Returns the last lines of a log, or the reason why it cannot be read.
pub fn tail_of_file(path: &Path) -> String {
    end_of_file(path).map_or_else(
        |error| format!("({} cannot be read: {error})", path.display()),
        |text| tail(&text, TAIL_LINES),
    )
}

/// Returns the last non-empty line of a log.
pub fn last_line(path: &Path) -> Option<String> {
    let text = end_of_file(path).ok()?;
    text.lines().rev().map(str::trim).find(|line| !line.is_empty()).map(str::to_owned)
}

fn end_of_file(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tail_keeps_the_last_lines() {
        assert_eq!(tail("a\nb\nc\n", 2), "b\nc");
        assert_eq!(tail("a", 5), "a");
    }
}
