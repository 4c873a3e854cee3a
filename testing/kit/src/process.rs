//! A child process with a log file.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::{kill_tree, log, poll, tree};

/// A child process whose output goes to a log file.
///
/// Dropping it kills the process and its descendants. If the thread is panicking, it also prints
/// the end of the log. Drop the process before the directory that contains its log and its data.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
    /// The exit status, once the process has been reaped. From then on its ID may belong to another
    /// process, which must not receive our signals.
    status: Option<ExitStatus>,
}

impl Process {
    /// Starts `command` and appends its output to the file `log`. To restart a server, start it
    /// again with the same log.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the binary cannot be run.
    pub fn start(command: &mut Command, log: &Path) -> io::Result<Self> {
        log::redirect(command, log)?;
        Ok(Self { child: command.spawn()?, log: log.to_owned(), status: None })
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the process ID in the form that `rustix` accepts.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Returns the whole log.
    pub fn log(&self) -> String {
        log::read(&self.log)
    }

    /// Returns an error that consists of `reason` and the end of the log.
    pub fn failure(&self, reason: &str) -> io::Error {
        let tail = log::tail_of_file(&self.log);
        io::Error::other(format!("{reason}; the end of {}:\n{tail}", self.log.display()))
    }

    /// Returns the exit status if the process has exited.
    ///
    /// # Errors
    /// Fails if the system cannot report the status.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        self.status = self.child.try_wait()?;
        Ok(self.status)
    }

    /// Checks that the process is still running.
    ///
    /// # Errors
    /// Fails if the process has exited.
    pub fn check_running(&mut self) -> io::Result<()> {
        match self.try_wait()? {
            Some(status) => Err(self.failure(&format!("the process ended with {status}"))),
            None => Ok(()),
        }
    }

    /// Waits until the log contains `text`.
    ///
    /// # Errors
    /// Fails if the process exits or `timeout` passes first.
    pub fn wait_for_log(&mut self, text: &str, timeout: Duration) -> io::Result<()> {
        self.wait_until(&format!("log {text:?}"), timeout, |log| log.contains(text))
    }

    /// Waits until `is_reached` accepts the log. `goal` completes the error message "the process
    /// did not ... in time".
    ///
    /// # Errors
    /// Fails if the process exits or `timeout` passes first.
    pub fn wait_until(
        &mut self,
        goal: &str,
        timeout: Duration,
        mut is_reached: impl FnMut(&str) -> bool,
    ) -> io::Result<()> {
        let outcome = poll(timeout, || {
            // Check the process first, because it may reach the goal just before it exits.
            let running = self.check_running();
            if is_reached(&self.log()) { Some(Ok(())) } else { running.err().map(Err) }
        });
        outcome.ok_or_else(|| self.failure(&format!("the process did not {goal} in time")))?
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// Fails if `timeout` passes first.
    pub fn wait(&mut self, timeout: Duration) -> io::Result<ExitStatus> {
        let outcome = poll(timeout, || self.try_wait().transpose());
        outcome.ok_or_else(|| self.failure("the process did not exit in time"))?
    }

    /// Sends a signal to the process, unless it has exited.
    ///
    /// # Errors
    /// Fails if the system rejects the signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        if self.status.is_none() {
            kill_process(self.pid(), signal)?;
        }
        Ok(())
    }

    /// Sends `SIGSTOP` and waits until it takes effect, because the other threads keep running
    /// until the main thread has handled the signal. `SIGCONT` resumes the process.
    ///
    /// # Errors
    /// Fails if `timeout` passes first.
    pub fn suspend(&self, timeout: Duration) -> io::Result<()> {
        self.signal(Signal::STOP)?;
        let suspended = poll(timeout, || tree::is_halted(self.id()).then_some(()));
        suspended.ok_or_else(|| self.failure("the process was not suspended in time"))
    }

    /// Sends `SIGTERM` and waits until the process exits.
    ///
    /// # Errors
    /// Fails if `timeout` passes first.
    pub fn stop(&mut self, timeout: Duration) -> io::Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait(timeout)
    }

    /// Simulates a crash: sends `SIGKILL` to this process only, and waits until it exits.
    ///
    /// # Errors
    /// Fails if the system rejects the signal.
    pub fn kill(&mut self) -> io::Result<()> {
        self.signal(Signal::KILL)?;
        self.status = Some(self.child.wait()?);
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.try_wait(), Ok(None)) {
            kill_tree(self.id());
            let _ = self.child.wait();
        }
        log::print_if_panicking(&self.log);
    }
}

#[cfg(test)]
mod tests {
    use tempfile::NamedTempFile;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn start(script: &str, log: &NamedTempFile) -> Process {
        Process::start(Command::new("sh").args(["-c", script]), log.path()).unwrap()
    }

    #[test]
    fn early_exit_ends_the_wait_and_shows_the_log() {
        let log = NamedTempFile::new().unwrap();
        let mut process = start("echo broken >&2; exit 3", &log);

        let error = process.wait_for_log("ready", TIMEOUT).unwrap_err().to_string();
        assert!(error.contains("exit status: 3") && error.ends_with("broken"), "{error}");
    }

    #[test]
    fn restarted_process_continues_the_log() {
        let log = NamedTempFile::new().unwrap();
        let mut first = start("echo first; exec sleep 600", &log);
        first.wait_for_log("first", TIMEOUT).unwrap();
        first.stop(TIMEOUT).unwrap();

        let mut second = start("echo second", &log);
        assert!(second.wait(TIMEOUT).unwrap().success());
        assert_eq!(second.log(), "first\nsecond\n");
    }

    #[test]
    fn drop_kills_the_descendants() {
        let log = NamedTempFile::new().unwrap();
        let mut process = start("sleep 600 & echo $!; wait", &log);
        process.wait_for_log("\n", TIMEOUT).unwrap();
        let sleeper: u32 = process.log().trim().parse().unwrap();

        drop(process);
        assert!(poll(TIMEOUT, || tree::is_halted(sleeper).then_some(())).is_some());
    }
}
