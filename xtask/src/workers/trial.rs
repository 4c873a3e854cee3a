//! One test of one conformance program: starts its processes, sends it jobs, and reads its events.

use std::cell::{Ref, RefCell};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_kit::log::last_line;
use flin_kit::{Process, Signal, poll};

use super::program::{Event, Program};
use crate::server::query;
use crate::shell::run;
use crate::workspace::files_below;

/// The limit for each wait. It is generous, because the tests share the host with other stages.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// The pause between attempts of a check that starts a process.
const QUERY_PAUSE: Duration = Duration::from_millis(200);

/// A test that has its own queue, topic and directory.
pub(super) struct Trial<'a> {
    program: &'a Program,
    /// The port of the node that receives the test's own commands.
    pub(super) port: u16,
    /// The `FLIN_URL` of the processes that are started from now on.
    pub(super) url: String,
    pub(super) queue: String,
    pub(super) topic: String,
    /// The path of a file that handlers can wait for. [`Trial::open_gate`] creates it.
    pub(super) gate: String,
    pub(super) dir: PathBuf,
    output: RefCell<Output>,
}

/// The file that all processes of a trial append their events to, and the events read so far.
struct Output {
    reader: BufReader<File>,
    partial_line: String,
    events: Vec<Event>,
}

impl<'a> Trial<'a> {
    pub(super) fn new(program: &'a Program, name: &str, port: u16, dir: &Path) -> Result<Self> {
        let queue = format!("{}-{name}", program.name);
        let dir = dir.join(&queue);
        fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        fs::write(dir.join("events"), "")?;

        let reader = BufReader::new(File::open(dir.join("events"))?);
        Ok(Self {
            program,
            port,
            url: url(port),
            topic: format!("{queue}-events"),
            queue,
            gate: dir.join("gate").display().to_string(),
            dir,
            output: RefCell::new(Output {
                reader,
                partial_line: String::new(),
                events: Vec::new(),
            }),
        })
    }

    /// Starts a process that is named after its role.
    pub(super) fn start(&self, role: &str, options: &[&str]) -> Result<Process> {
        self.start_as(role, role, options)
    }

    pub(super) fn start_as(&self, process: &str, role: &str, options: &[&str]) -> Result<Process> {
        let appending = run("sh").args(["-c", r#"exec "$@" >>"$0""#]).arg(self.dir.join("events"));
        let command = self.program.command.clone().args([role, &self.queue, process]).args(options);
        let log = self.dir.join(format!("{process}.log"));
        command.through(appending).env("FLIN_URL", &self.url).background(&log)
    }

    /// Starts a `produce` process that sends exactly `count` numbers.
    pub(super) fn start_producer(&self, count: usize, options: &[&str]) -> Result<Process> {
        let count = format!("count={count}");
        let until = format!("until={}", self.dir.display());
        self.start("produce", &[&[count.as_str(), &until], options].concat())
    }

    pub(super) fn open_gate(&self) -> Result<()> {
        fs::write(&self.gate, "").with_context(|| format!("write {}", self.gate))
    }

    /// Sends a command, and fails on an error reply. Retries it if an overloaded node rejects it.
    pub(super) fn query(&self, command: &[&str]) -> Result<String> {
        let reply = poll(TIMEOUT, || match query(self.port, &[&["-e"], command].concat()) {
            Err(error) if error.to_string().contains("TRYAGAIN") => None,
            reply => Some(reply),
        });
        reply.with_context(|| format!("the node kept rejecting {}", command[0]))?
    }

    pub(super) fn configure(&self, settings: &[&str]) -> Result<()> {
        self.query(&[&["Q.CONFIG", &self.queue], settings].concat()).map(drop)
    }

    /// Adds a job whose payload and ID are `label`, and whose handler performs `action`.
    pub(super) fn push(&self, label: &str, action: &str, options: &[&str]) -> Result<()> {
        let start = ["Q.ADD", &self.queue, "ID", label, "HEADER", "do", action];
        self.query(&[&start, options, &["PAYLOAD", label]].concat()).map(drop)
    }

    /// Adds a job that waits for the gate.
    pub(super) fn push_waiting(&self, label: &str, options: &[&str]) -> Result<()> {
        self.push(label, &format!("wait {}", self.gate), options)
    }

    pub(super) fn create_topic(&self, shards: usize) -> Result<()> {
        self.query(&["T.CREATE", &self.topic, &shards.to_string()]).map(drop)
    }

    pub(super) fn shard(&self, index: usize) -> String {
        format!("{}[{index}]", self.topic)
    }

    /// Returns the number of entries in each of the topic's shards.
    pub(super) fn shard_lengths(&self, shards: usize) -> Result<Vec<usize>> {
        (0..shards).map(|index| Ok(self.query(&["XLEN", &self.shard(index)])?.parse()?)).collect()
    }

    /// Returns the number of messages in a state, such as `ready` or `dead`.
    pub(super) fn length(&self, state: &str) -> Result<usize> {
        length(self.port, &self.queue, state)
    }

    pub(super) fn wait_for_length(&self, state: &str, expected: usize) -> Result<()> {
        until_slowly(
            &format!("{expected} {state} messages"),
            || Ok(self.length(state)? == expected),
        )
    }

    /// Says where the trial's files are, and quotes the last line of each log.
    pub(super) fn describe_logs(&self) -> String {
        let files = files_below(&self.dir).unwrap_or_default();
        let logs = files.iter().filter(|file| file.extension().is_some_and(|kind| kind == "log"));

        let mut lines = vec![format!("the events and logs are in {}", self.dir.display())];
        lines.extend(logs.filter_map(|log| last_line(log)));
        lines.join("\n")
    }

    /// Returns all events that have been printed so far.
    pub(super) fn events(&self) -> Result<Ref<'_, [Event]>> {
        self.output.borrow_mut().read()?;
        Ok(Ref::map(self.output.borrow(), |output| &output.events[..]))
    }

    /// Counts the events that start with `words`.
    pub(super) fn count(&self, words: &str) -> Result<usize> {
        Ok(self.events()?.iter().filter(|event| event.starts_with(words)).count())
    }

    /// Waits for an event that starts with `words`.
    pub(super) fn wait_for(&self, words: &str) -> Result<()> {
        self.wait_for_many(1, words)
    }

    pub(super) fn wait_for_many(&self, count: usize, words: &str) -> Result<()> {
        until(&format!("{count} of `{words}`"), || Ok(self.count(words)? >= count))
    }

    /// Fails unless exactly `expected` events start with `words`.
    pub(super) fn check_count(&self, expected: usize, words: &str) -> Result<()> {
        let count = self.count(words)?;
        ensure!(count == expected, "`{words}` was printed {count} times instead of {expected}");
        Ok(())
    }

    /// Fails unless the events are exactly the expected ones.
    pub(super) fn check_events(&self, expected: &[&str]) -> Result<()> {
        let events = self.events()?;
        let printed: Vec<_> = events.iter().map(|event| event.text.as_str()).collect();
        ensure!(printed == expected, "the events were {printed:?} instead of {expected:?}");
        Ok(())
    }
}

impl Output {
    fn read(&mut self) -> Result<()> {
        while self.reader.read_line(&mut self.partial_line)? > 0 {
            if let Some(line) = self.partial_line.strip_suffix('\n') {
                self.events.push(line.parse()?);
                self.partial_line.clear();
            }
        }
        Ok(())
    }
}

pub(super) fn url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}")
}

/// Returns the number of messages in one state of a queue.
pub(super) fn length(port: u16, queue: &str, state: &str) -> Result<usize> {
    let reply = query(port, &["Q.LEN", queue])?;
    let count = reply.lines().skip_while(|line| *line != state).nth(1);
    Ok(count.with_context(|| format!("Q.LEN replied {reply}"))?.parse()?)
}

/// Sends SIGTERM, and fails unless the process then exits successfully.
pub(super) fn stop(process: &mut Process) -> Result<()> {
    process.signal(Signal::TERM)?;
    wait_for_success(process)
}

pub(super) fn wait_for_success(process: &mut Process) -> Result<()> {
    let status = process.wait(TIMEOUT)?;
    ensure!(status.success(), process.failure(&format!("ended with {status}")));
    Ok(())
}

pub(super) fn until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let outcome = poll(TIMEOUT, || holds().map(|holds| holds.then_some(())).transpose());
    outcome.with_context(|| format!("timed out waiting for {what}"))?
}

/// Like [`until`], but for a check that is expensive.
pub(super) fn until_slowly(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    until(what, || {
        let holds = holds()?;
        if !holds {
            std::thread::sleep(QUERY_PAUSE);
        }
        Ok(holds)
    })
}
