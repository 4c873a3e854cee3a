//! A child process that runs one command for each line of its input.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flin_storage::ids::Timestamp;
use rand::rngs::SmallRng;
use rand::{RngCore as _, SeedableRng as _};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::clock::Clock;
use crate::{Durability, EntryId, Error, Flin, Options};

/// The environment variable that tells the test binary to act as the child process.
const CHILD_VARIABLE: &str = "FLIN_TEST_PROGRAM";
/// The prefix of each reply in the child's output, which also contains lines from the test harness.
const REPLY: &str = "reply: ";
/// The time on the child's clock until the `clock` command changes it.
pub const START_MS: u64 = 1_800_000_000_000;

/// A handle to the child process. Dropping it kills the child.
pub struct Program {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Program {
    pub fn start() -> Program {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "processes::program::child_runs_commands", "--nocapture"])
            .env(CHILD_VARIABLE, "yes")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Program { child, output }
    }

    /// Starts a child process and has it open the database in `path`.
    pub fn open(path: &Path, durability: Durability) -> Program {
        let mut program = Program::start();
        program.run(&format!("open {} {durability:?}", path.display()));
        program
    }

    /// Sends a command without waiting for its reply.
    pub fn send(&mut self, command: &str) {
        let line = format!("{command}\n");
        self.child.stdin.as_mut().unwrap().write_all(line.as_bytes()).unwrap();
    }

    /// Runs a command and returns its reply, or the kind and message of its error.
    pub fn try_run(&mut self, command: &str) -> Result<String, String> {
        self.send(command);

        let mut lines = self.output.by_ref().map_while(Result::ok);
        let reply = lines.find_map(|line| Some(line.split_once(REPLY)?.1.to_owned()));
        let reply = reply.unwrap_or_else(|| panic!("the child exited during `{command}`"));
        reply.strip_prefix("ok ").map(str::to_owned).ok_or(reply)
    }

    /// Runs a command that must succeed, and returns its reply.
    #[track_caller]
    pub fn run(&mut self, command: &str) -> String {
        self.try_run(command).unwrap_or_else(|error| panic!("`{command}` failed: {error}"))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).expect("kill the child");
    }
}

/// Returns the value that `name` represents. A name consists of a seed and a length, as in `7x300`.
/// The value starts with its seed and is incompressible.
pub fn value(name: &str) -> Vec<u8> {
    let (seed, length) = name.split_once('x').unwrap();
    let seed: u64 = seed.parse().unwrap();

    let mut value = vec![0; length.parse().unwrap()];
    SmallRng::seed_from_u64(seed).fill_bytes(&mut value);
    value[..8].copy_from_slice(&seed.to_be_bytes());
    value
}

/// Returns the name of a value. This is the inverse of [`value`].
fn name_of(found: &[u8]) -> String {
    let seed = u64::from_be_bytes(*found.first_chunk().unwrap());
    let name = format!("{seed}x{}", found.len());
    if found == value(&name) { name } else { format!("damaged-{name}") }
}

/// The state of the child process.
struct Interpreter {
    db: Option<Flin>,
    now_ms: Arc<AtomicU64>,
}

impl Interpreter {
    fn run(&mut self, words: &[&str]) -> crate::Result<String> {
        match *words {
            ["open", path, durability] => self.open(path, durability)?,
            ["close"] => self.db = None,
            ["cd", path] => std::env::set_current_dir(path).unwrap(),
            ["clock", ms] => self.now_ms.store(ms.parse().unwrap(), Ordering::Relaxed),
            ["limit-files", count] => {
                let current = Some(count.parse().unwrap());
                let limit = Rlimit { current, ..getrlimit(Resource::Nofile) };
                setrlimit(Resource::Nofile, limit).unwrap();
            }
            _ => return run_on(self.db.as_ref().expect("an open database"), words),
        }
        Ok(String::new())
    }

    fn open(&mut self, path: &str, durability: &str) -> crate::Result<()> {
        let durability =
            if durability == "Relaxed" { Durability::Relaxed } else { Durability::Fsync };
        let now_ms = self.now_ms.clone();
        let clock = Clock::from(move || Timestamp(now_ms.load(Ordering::Relaxed)));

        let options = Options::new().durability(durability);
        self.db = Some(options.open_with_clock(Path::new(path), clock)?);
        Ok(())
    }
}

fn run_on(db: &Flin, words: &[&str]) -> crate::Result<String> {
    let queue = db.queue("queue");
    let stream = db.stream("stream");
    let second = Duration::from_secs(1);

    let reply = match *words {
        ["set", key, name] => db.set(key, value(name)).map(|()| String::new())?,
        ["lock", key] => db.insert_with_ttl(key, value("0x8"), second)?.to_string(),
        ["get", key] => db.get(key)?.map(|found| name_of(&found)).unwrap_or_default(),
        ["delete", key] => db.delete(key)?.to_string(),
        ["clear"] => db.clear().map(|()| String::new())?,
        ["push", name] => queue.push(value(name))?.to_string(),
        ["ready"] => queue.lengths()?.ready.to_string(),
        ["work"] => {
            let message = queue.take(second)?.expect("a message");
            assert!(queue.ack(&message)?);
            name_of(&message.payload)
        }
        ["add", name] => stream.add([("field", value(name))]).map(|_| String::new())?,
        ["trim", length] => stream.trim(length.parse().unwrap())?.to_string(),
        ["entries"] => {
            let entries = stream.after(EntryId::default());
            let names = entries.map(|entry| Ok(name_of(&entry?.fields[0].1)));
            names.collect::<crate::Result<Vec<_>>>()?.join(" ")
        }
        _ => panic!("unknown command {words:?}"),
    };
    Ok(reply)
}

#[test]
fn child_runs_commands() {
    if std::env::var_os(CHILD_VARIABLE).is_none() {
        return;
    }

    let mut interpreter = Interpreter { db: None, now_ms: Arc::new(START_MS.into()) };
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let words: Vec<_> = line.split(' ').collect();
        match interpreter.run(&words) {
            Ok(reply) => println!("{REPLY}ok {reply}"),
            Err(Error::TryLater(cause)) => println!("{REPLY}TryLater: {cause}"),
            Err(Error::Unusable(cause)) => println!("{REPLY}Unusable: {cause}"),
            Err(error) => println!("{REPLY}{error:?}"),
        }
    }
}
