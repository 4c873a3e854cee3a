//! Prints each step with its time when it ends, and one line of progress while steps run.

use std::io::{IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::shell;
use crate::workspace::Workspace;

/// How often the progress line is redrawn on a terminal.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

/// How often the progress line is printed to a file or a pipe, where it cannot be replaced.
const PRINT_INTERVAL: Duration = Duration::from_secs(120);

/// The number of characters of a log that the progress line shows for each step.
const EXCERPT_CHARS_MAX: usize = 60;

/// The escape sequence that erases the current line of a terminal.
const ERASE_LINE: &str = "\r\x1b[K";

/// The steps of a run. Steps may run in parallel.
#[derive(Debug)]
pub(crate) struct Progress {
    started: Instant,
    log_dir: PathBuf,
    is_terminal: bool,
    /// The steps that are running, oldest first.
    running: Mutex<Vec<RunningStep>>,
}

/// What the progress line shows of a step.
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
    /// Where programs run by this step write.
    pub(crate) fn log(&self) -> &Path {
        &self.log
    }

    /// A concurrent branch of this step, whose log has the suffix `name`.
    pub(crate) fn branch(&self, name: &str) -> Self {
        let log = self.log.with_extension(format!("{name}.log"));
        std::fs::remove_file(&log).ok();
        Self { log, note: Mutex::default() }
    }

    /// The length of the log, in bytes.
    pub(crate) fn log_len(&self) -> usize {
        self.log.metadata().map_or(0, |log| log.len() as usize)
    }

    /// What the log has gained since it had the length `start`.
    pub(crate) fn log_from(&self, start: usize) -> Result<String> {
        let log =
            std::fs::read(&self.log).with_context(|| format!("read {}", self.log.display()))?;
        Ok(String::from_utf8_lossy(log.get(start..).unwrap_or_default()).into_owned())
    }

    /// Appends whole lines to the log, from any thread.
    pub(crate) fn append(&self, lines: &str) -> Result<()> {
        let file = std::fs::File::options().create(true).append(true).open(&self.log);
        let written = file.and_then(|mut file| file.write_all(lines.as_bytes()));
        written.with_context(|| format!("write {}", self.log.display()))
    }

    /// Tells the user immediately about the `consequence` of an error that the step survives.
    pub(crate) fn warn(&self, error: &anyhow::Error, consequence: &str) {
        println!("          {consequence}: {error}.");
        self.append(&format!("{}\n", error_chain(error))).ok();
    }

    /// Adds a note that is printed when the step ends.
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

    /// Runs one step and prints its name, time and note.
    pub(crate) fn step<T>(&self, name: &str, act: impl FnOnce(&Step) -> Result<T>) -> Result<T> {
        let file = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-").to_lowercase();
        let log = self.log_dir.join(format!("{file}.log"));
        std::fs::remove_file(&log).ok();
        let step = Step { log, note: Mutex::default() };
        let started = Instant::now();
        let result = self.with_progress_line(name, &step, || act(&step));
        let took = started.elapsed();
        let note = step.note.lock().map(|note| note.clone()).unwrap_or_default();
        let note = if note.is_empty() { note } else { format!("  ({note})") };
        let mark = if result.is_ok() { self.paint("32", "ok") } else { self.paint("31", "FAILED") };
        println!("{:>8}  {mark} {name}{note}", format_duration(took));
        if let Err(error) = &result {
            // The whole error is printed when all steps have ended, which may be minutes later.
            let why = error.to_string();
            println!("          {}", why.lines().next().unwrap_or_default());
        }
        result
    }

    /// Since the start of the run.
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

        // Wrapping is turned off, so that the line stays one row on a narrow terminal. Its last
        // column then shows the last character, which is a space.
        let mut stdout = std::io::stdout().lock();
        write!(stdout, "\x1b[?7l{line} \x1b[?7h").and_then(|()| stdout.flush()).ok();

        // This stays in the buffer, and erases the line just before anything else is printed.
        write!(stdout, "{ERASE_LINE}").ok();
    }

    fn running(&self) -> MutexGuard<'_, Vec<RunningStep>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn paint(&self, colour: &str, word: &str) -> String {
        if self.is_terminal { format!("\x1b[{colour}m{word}\x1b[0m") } else { word.to_owned() }
    }
}

/// The time of the oldest step, and the name of each step with the last line of its log.
fn progress_line(running: &[RunningStep]) -> String {
    let describe = |step: &RunningStep| {
        let last_line = shell::last_line(&step.log).unwrap_or_default();
        let printable = last_line.chars().filter(|character| !character.is_control());
        format!("{}: {}", step.name, printable.take(EXCERPT_CHARS_MAX).collect::<String>())
    };
    let steps: Vec<_> = running.iter().map(describe).collect();

    let elapsed = running.first().map(|oldest| oldest.started.elapsed()).unwrap_or_default();
    format!("{:>8}  .. {}", format_duration(elapsed), steps.join(" | "))
}

/// A duration for people: `0.4s`, `37s`, `12m31s`, `1h02m`.
pub(crate) fn format_duration(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..10 => format!("{:.1}s", time.as_secs_f64()),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        _ => format!("{}h{:02}m", seconds / 3600, seconds % 3600 / 60),
    }
}

/// An error with its causes, without the stack trace.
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
    fn durations_are_short() {
        assert_eq!(format_duration(Duration::from_millis(420)), "0.4s");
        assert_eq!(format_duration(Duration::from_secs(37)), "37s");
        assert_eq!(format_duration(Duration::from_secs(751)), "12m31s");
        assert_eq!(format_duration(Duration::from_secs(3720)), "1h02m");
    }
}
