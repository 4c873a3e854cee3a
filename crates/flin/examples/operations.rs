//! Times the library's operations for `cargo xtask bench --interfaces`.
//! `bench/src/loopback/interfaces/mod.rs` describes the arguments and the output.
//!
//! Queues and streams have no batch calls, so `BATCH` threads use them concurrently.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use flin::{Batch, EntryId, Flin};

struct Workload {
    count: usize,
    batch: usize,
    value: Vec<u8>,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, count, bytes, batch, operations @ ..] = &arguments[..] else {
        bail!("usage: operations NAME COUNT BYTES BATCH OPERATION...");
    };
    let workload = Workload {
        count: count.parse()?,
        batch: batch.parse()?,
        value: vec![b'x'; bytes.parse()?],
    };
    let directory = tempfile::tempdir_in(".")?;
    let flin = Flin::open(directory.path())?;

    for name in [&format!("{name}-warm-up"), name] {
        for operation in operations {
            println!("{operation} {}", workload.time(&flin, operation, name)?.as_secs_f64());
        }
    }
    Ok(())
}

impl Workload {
    fn time(&self, flin: &Flin, operation: &str, name: &str) -> Result<Duration> {
        let keys: Vec<_> = (0..self.count).map(|number| format!("{name}-{number}")).collect();
        let queue = flin.queue(format!("{name}-queue"));
        let stream = flin.stream(format!("{name}-topic"));

        let began = Instant::now();
        match operation {
            "set" => {
                for keys in keys.chunks(self.batch) {
                    let mut batch = Batch::new();
                    for key in keys {
                        batch.set(key, &self.value);
                    }
                    flin.write(batch)?;
                }
            }
            "get" if self.batch == 1 => {
                for key in &keys {
                    flin.get(key)?.context("a key is missing")?;
                }
            }
            "get" => {
                for keys in keys.chunks(self.batch) {
                    ensure!(!flin.get_many(keys)?.contains(&None), "a key is missing");
                }
            }
            "push" => self.on_threads(|| Ok(queue.push(&self.value)?))?,
            "work" => self.on_threads(|| {
                let message = queue.take(Duration::from_secs(30))?;
                Ok(queue.ack(&message.context("a message is missing")?)?)
            })?,
            "publish" => self.on_threads(|| Ok(stream.add([("value", &self.value)])?))?,
            "read" => {
                let entries = stream.after(EntryId::default()).collect::<Result<Vec<_>, _>>()?;
                ensure!(entries.len() == self.count, "an entry is missing");
            }
            _ => bail!("unknown operation {operation}"),
        }
        Ok(began.elapsed())
    }

    /// Makes `count` calls in total, on `batch` threads.
    fn on_threads<T>(&self, call: impl Fn() -> Result<T> + Sync) -> Result<()> {
        let share = || (0..self.count / self.batch).try_for_each(|_| call().map(drop));
        thread::scope(|scope| {
            let threads: Vec<_> = (0..self.batch).map(|_| scope.spawn(share)).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
        })
    }
}
