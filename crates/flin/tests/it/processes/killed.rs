//! Crash tests, in which a process is killed with `kill -9` while it is writing.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use flin::{Batch, Durability, Flin, Options};

/// The environment variables that tell the child process which directory to use and whether to use
/// relaxed durability.
const CHILD_DIR: &str = "FLIN_TEST_CHILD_DIR";
const CHILD_RELAXED: &str = "FLIN_TEST_CHILD_RELAXED";

const THREADS: usize = 4;

/// The prefix of each completed write's key in the child's output, which also contains lines from
/// the test harness.
const DONE: &str = "done ";

/// A guard that kills the child process when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("kill the child");
    }
}

#[test]
fn durable_writes_survive_kill() {
    assert_writes_survive_kill(false);
}

#[test]
fn relaxed_writes_survive_kill() {
    assert_writes_survive_kill(true);
}

fn assert_writes_survive_kill(relaxed: bool) {
    let directory = tempfile::tempdir().unwrap();
    let mut written = Vec::new();
    for _run in 0..3 {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([
            "--exact",
            "processes::killed::child_process_writes_until_it_is_killed",
            "--nocapture",
        ]);
        command.env(CHILD_DIR, directory.path()).stdout(Stdio::piped());
        if relaxed {
            command.env(CHILD_RELAXED, "yes");
        }
        let mut child = KillOnDrop(command.spawn().unwrap());

        let lines = BufReader::new(child.0.stdout.take().unwrap()).lines();
        let (sender, receiver) = channel();
        let listener = thread::spawn(move || {
            let done = lines
                .map_while(Result::ok)
                .filter_map(|line| line.split_once(DONE).map(|(_, key)| key.to_owned()));
            done.for_each(|key| drop(sender.send(key)));
        });

        for _ in 0..100 {
            let key = receiver.recv_timeout(Duration::from_secs(60));
            written.push(key.expect("the child writes within a minute"));
        }
        drop(child);
        listener.join().unwrap();
        // Writes that the child reported just before it was killed count too.
        written.extend(receiver.try_iter());

        let db = Flin::open(directory.path()).unwrap();
        let lost: Vec<_> = written
            .iter()
            .filter(|key| db.get(key).unwrap() != Some(key.repeat(900).into()))
            .collect();
        assert!(lost.is_empty(), "{} of {} writes are lost: {lost:?}", lost.len(), written.len());
        let twins = db.scan_prefix("twin/").count() as u64;
        assert_eq!(db.count().unwrap(), 2 * twins + 1, "no batch is torn");
    }
}

#[test]
fn child_process_writes_until_it_is_killed() {
    let Some(directory) = std::env::var_os(CHILD_DIR) else { return };
    let relaxed = std::env::var_os(CHILD_RELAXED).is_some();
    let durability = if relaxed { Durability::Relaxed } else { Durability::Fsync };
    let db = Options::new().durability(durability).open(Path::new(&directory)).unwrap();
    let run = db.increment("runs", 1).unwrap();

    thread::scope(|scope| {
        for thread in 0..THREADS {
            let db = &db;
            scope.spawn(move || {
                for number in 0.. {
                    let key = format!("{run}/{thread}/{number}");
                    let mut batch = Batch::new();
                    batch.set(&key, key.repeat(900)).set(format!("twin/{key}"), "");
                    db.write(batch).unwrap();
                    println!("{DONE}{key}");
                }
            });
        }
    });
}
