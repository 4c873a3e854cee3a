//! Talks to a library's test program, which runs one step for each line of its input.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Child;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::shell::Run;

/// The timeout for one step. It exceeds Lettuce's default timeout of 60 seconds.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);

/// An error that a retry may fix, unlike a wrong result or a program that hangs.
#[derive(Debug)]
pub(super) struct Transient(pub(super) String);

impl std::fmt::Display for Transient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Transient {}

/// A running test program, which is killed on drop.
pub(super) struct Program {
    child: Child,
    replies: Receiver<String>,
    /// The start of each request and reply, along with the program's standard error.
    log: File,
}

impl Program {
    pub(super) fn start(command: Run, log: &Path) -> Result<Self> {
        let log = File::create(log).with_context(|| format!("create {}", log.display()))?;
        let mut child = command.interactive(log.try_clone()?)?;

        // A thread reads the replies, because a read from a pipe cannot time out.
        let output = BufReader::new(child.stdout.take().context("the program has no output")?);
        let (sender, replies) = sync_channel(1);
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { child, replies, log })
    }

    /// Runs a step with the named client, and returns the words of its result. If the library
    /// reports an error, the error is [`Transient`].
    pub(super) fn run(&mut self, client: &str, step: &str) -> Result<Vec<String>> {
        writeln!(self.log, "> {client} {step:.100}")?;
        let input = self.child.stdin.as_mut().context("the program has no input")?;
        writeln!(input, "{client} {step}").context("the program has ended")?;

        let Ok(reply) = self.replies.recv_timeout(STEP_TIMEOUT) else {
            // A late reply would be mistaken for the reply to the next step.
            self.child.kill()?;
            return Err(anyhow!("the program did not reply to `{step:.40}`"));
        };
        writeln!(self.log, "< {reply:.300}")?;

        match reply.strip_prefix("ok") {
            Some(words) => Ok(words.split_whitespace().map(str::to_owned).collect()),
            None => Err(Transient(format!("{reply:.300}")).into()),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
