//! Key/value clients whose requests are recorded for the linearizability checker.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::processes::chaos::clients::Client;
use crate::processes::chaos::recorder::HistoryRecorder;
use crate::processes::cluster::TIMEOUT;

const CLIENTS: usize = 4;
/// The number of objects in each period. Short histories are faster to check.
const OBJECTS: u32 = 8;

/// The clients and the objects that they have used.
#[derive(Default)]
pub struct Keys {
    clients: JoinSet<()>,
    /// The current objects. All earlier objects have been used too.
    objects: Range<u32>,
    /// A flag that stops the clients of the current objects.
    stop: Arc<AtomicBool>,
    /// The first object that has not been checked yet.
    unchecked: u32,
}

impl Keys {
    /// Starts clients on new objects and waits until each object has been served. The clients of
    /// earlier objects are stopped.
    pub async fn renew(&mut self, client: &mut impl FnMut() -> Client) {
        self.objects = self.objects.end..self.objects.end + OBJECTS;
        let stop = Arc::new(AtomicBool::new(false));
        let mut recorder = None;
        for _ in 0..CLIENTS {
            let client = client();
            recorder = Some(client.recorder.clone());
            self.clients.spawn(client.work(self.objects.clone(), stop.clone()));
        }
        std::mem::replace(&mut self.stop, stop).store(true, Ordering::Relaxed);

        let recorder = recorder.expect("there are clients");
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let unserved = recorder.unserved(self.objects.clone(), 0);
            if unserved.is_empty() {
                return;
            }
            assert!(Instant::now() < deadline, "no requests succeed for the objects {unserved:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Stops all clients and checks the history that they have recorded since the last check.
    pub async fn stop(&mut self, recorder: &HistoryRecorder) -> String {
        self.stop.store(true, Ordering::Relaxed);
        self.join_clients().await;
        let unchecked = std::mem::replace(&mut self.unchecked, self.objects.end);
        recorder.judge(unchecked..self.objects.end)
    }

    /// Reads all keys that were ever used and checks the entire history.
    pub async fn read_all(&mut self, reader: Client, recorder: &HistoryRecorder) -> String {
        self.clients.spawn(reader.read_all(0..self.objects.end));
        self.join_clients().await;
        recorder.judge(0..self.objects.end)
    }

    async fn join_clients(&mut self) {
        while let Some(ended) = self.clients.join_next().await {
            ended.expect("a client does not panic");
        }
    }
}
