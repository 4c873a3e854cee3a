//! Prints each step and its duration when it finishes, and a progress line while steps are running.

use std::io::{IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use flin_kit::log;

use crate::workspace::Workspace;

/// How often the progress line is redrawn on a terminal.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

/// How often the progress line is printed to a file or a pipe, where it cannot be redrawn.
const PRINT_INTERVAL: Duration = Duration::from_secs(120);

/// The maximum number of log characters that the progress line shows for each step.
const EXCERPT_CHARS_MAX: usize = 60;

/// The escape sequence that erases the current line of a terminal.
const ERASE_LINE: &str = "\r\x1b[K";

/// Tracks the steps of a run, which may execute in parallel.
#[derive(Debug)]
pub(crate) struct Progress {
    started: Instant,
    log_dir: PathBuf,
    is_terminal: bool,
    /// The steps that are running, oldest first.
    running: Mutex<Vec<RunningStep>>,
}

/// The information about a step that the progress line shows.
#[derive(Debug)]
struct RunningStep {
    name: String,
    log: PathBuf,
    started: Instant,
}

/// A running step.
#[derive(Debug)]
pub(crate) struct Step {
    log: PathBuf,
    note: Mutex<String>,
}

impl Step {
    /// Returns the log file that the step's commands write to.
    pub(crate) fn log(&self) -> &Path {
        &self.log
    }

    /// Creates a concurrent branch of this step, with its own log file that has the suffix `name`.
    pub(crate) fn branch(&self, name: &str) -> Self {
        let log = self.log.with_extension(format!("{name}.log"));
        std::fs::remove_file(&log).ok();
        Self { log, note: Mutex::default() }
    }

    /// Returns the length of the log in bytes.
    pub(crate) fn log_len(&self) -> usize {
        self.log.metadata().map_or(0, |log| log.len() as usize)
    }

    /// Returns the contents of the log from byte offset `start` onwards.
    pub(crate) fn log_from(&self, start: usize) -> Result<String> {
        let log =
            std::fs::read(&self.log).with_context(|| format!("read {}", self.log.display()))?;
        Ok(String::from_utf8_lossy(log.get(start..).unwrap_or_default()).into_owned())
    }

    /// Appends whole lines to the log. Can be called from any thread.
    pub(crate) fn append(&self, lines: &str) -> Result<()> {
        let file = std::fs::File::options().create(true).append(true).open(&self.log);
        let written = file.and_then(|mut file| file.write_all(lines.as_bytes()));
        written.with_context(|| format!("write {}", self.log.display()))
    }

    /// Immediately warns the user about a non-fatal error and its `consequence`.
    pub(crate) fn warn(&self, error: &anyhow::Error, consequence: &str) {
        println!("          {consequence}: {error}.");
        self.append(&format!("{}\n", error_chain(error))).ok();
    }

    /// Sets the note that is printed when the step finishes.
    pub(crate) fn note(&self, words: impl Into<String>) {
        if let Ok(mut note) = self.note.lock() {
            *note = words.into();
        }
    }
}

impl Progress {
    pub(crate) fn start(workspace: &Workspace) -> Self {
        Self {
            started: Instant::now(),
            log_dir: workspace.cache.join("log"),
            is_terminal: std::io::stdout().is_terminal(),
            running: Mutex::default(),
        }
    }

    /// Runs one step and prints its name, duration and note.
    pub(crate) fn step<T>(&self, name: &str, act: impl FnOnce(&Step) -> Result<T>) -> Result<T> {
        let file = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-").to_lowercase();
        let log = self.log_dir.join(format!("{file}.log"));
        std::fs::remove_file(&log).ok();
        let step = Step { log, note: Mutex::default() };

        let started = Instant::now();
        let result = self.with_progress_line(name, &step, || act(&step));
        let elapsed = started.elapsed();

        let note = step.note.lock().map(|note| note.clone()).unwrap_or_default();
        let note = if note.is_empty() { note } else { format!("  ({note})") };
        let status =
            if result.is_ok() { self.paint("32", "ok") } else { self.paint("31", "FAILED") };
        println!("{:>8}  {status} {name}{note}", format_duration(elapsed));
        if let Err(error) = &result {
            // Print the first line right away. The full error is only printed once all steps have
            // finished, which may be minutes later.
            let message = error.to_string();
            println!("          {}", message.lines().next().unwrap_or_default());
        }
        result
    }

    /// Returns the time since the run started.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn with_progress_line<T>(&self, name: &str, step: &Step, act: impl FnOnce() -> T) -> T {
        let log = step.log.clone();
        self.running().push(RunningStep { name: name.to_owned(), log, started: Instant::now() });

        let interval = if self.is_terminal { REDRAW_INTERVAL } else { PRINT_INTERVAL };
        let (end, ended) = channel::<()>();
        let result = std::thread::scope(|scope| {
            scope.spawn(move || {
                while let Err(RecvTimeoutError::Timeout) = ended.recv_timeout(interval) {
                    // The oldest step draws the line for all of them.
                    let running = self.running();
                    if running.first().is_some_and(|oldest| oldest.log == step.log) {
                        self.show(&progress_line(&running));
                    }
                }
            });

            let result = act();
            drop(end);
            result
        });

        self.running().retain(|running| running.log != step.log);
        result
    }

    fn show(&self, line: &str) {
        if !self.is_terminal {
            return println!("{line}");
        }

        // Disable line wrapping, so that the line takes up a single row on a narrow terminal. The
        // last column then shows the last character written, so end the line with a space.
        let mut stdout = std::io::stdout().lock();
        write!(stdout, "\x1b[?7l{line} \x1b[?7h").and_then(|()| stdout.flush()).ok();

        // Don't flush the escape sequence. It stays in the buffer and erases the line just before
        // the next output.
        write!(stdout, "{ERASE_LINE}").ok();
    }

    fn running(&self) -> MutexGuard<'_, Vec<RunningStep>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn paint(&self, colour: &str, word: &str) -> String {
        if self.is_terminal { format!("\x1b[{colour}m{word}\x1b[0m") } else { word.to_owned() }
    }
}

/// Formats the progress line: the oldest step's elapsed time, followed by each step's name and last
/// log line.
fn progress_line(running: &[RunningStep]) -> String {
    let describe = |step: &RunningStep| {
        let last_line = log::last_line(&step.log).unwrap_or_default();
        let printable = last_line.chars().filter(|character| !character.is_control());
        format!("{}: {}", step.name, printable.take(EXCERPT_CHARS_MAX).collect::<String>())
    };
    let steps: Vec<_> = running.iter().map(describe).collect();

    let elapsed = running.first().map(|oldest| oldest.started.elapsed()).unwrap_or_default();
    format!("{:>8}  .. {}", format_duration(elapsed), steps.join(" | "))
}

/// Formats a duration for display: `0.4s`, `37s`, `12m31s`, `1h02m`.
pub(crate) fn format_duration(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..10 => format!("{:.1}s", time.as_secs_f64()),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        _ => format!("{}h{:02}m", seconds / 3600, seconds % 3600 / 60),
    }
}

/// Formats an error with its causes, but without the stack trace.
pub(crate) fn error_chain(error: &anyhow::Error) -> String {
    error.chain().map(ToString::to_string).collect::<Vec<_>>().join("\nbecause: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_steps_share_one_line_without_control_characters() {
        let log = std::env::temp_dir().join(format!("xtask-progress-{}", std::process::id()));
        std::fs::write(&log, "first\n   Compiling \x07tokio\n").unwrap();
        let step = |name: &str| RunningStep {
            name: name.into(),
            log: log.clone(),
            started: Instant::now(),
        };

        let line = progress_line(&[step("one"), step("two")]);
        std::fs::remove_file(&log).unwrap();
        assert!(line.ends_with("  .. one: Compiling tokio | two: Compiling tokio"), "{line}");
    }

    #[test]
    fn durations_are_formatted_compactly() {
        assert_eq!(format_duration(Duration::from_millis(420)), "0.4s");
        assert_eq!(format_duration(Duration::from_secs(37)), "37s");
        assert_eq!(format_duration(Duration::from_secs(751)), "12m31s");
        assert_eq!(format_duration(Duration::from_secs(3720)), "1h02m");
    }
}
