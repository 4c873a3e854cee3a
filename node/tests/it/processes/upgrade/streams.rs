//! Publishers of numbered entries, and readers that must see each entry exactly once and in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use redis::{Cmd, Value, from_redis_value};
use tokio::task::JoinSet;

use crate::processes::chaos::clients::{Client, Reply};

/// The number of topics. Each topic has one shard, which is a stream.
const TOPICS: usize = 2;
/// A placeholder for the last entry's number until that number is known.
const UNKNOWN: u64 = u64::MAX;

/// The reply to `XREAD`: a list of streams with their entries, each of which has an ID and fields.
type XreadReply = Vec<(String, Vec<(String, Vec<String>)>)>;

/// The topics for one period of the test, each with one publisher and one reader.
pub struct Streams {
    tasks: JoinSet<u64>,
    is_stopped: Arc<AtomicBool>,
}

impl Streams {
    /// Starts publishers and readers.
    pub fn start(period: &str, client: &mut impl FnMut() -> Client) -> Self {
        let mut tasks = JoinSet::new();
        let is_stopped = Arc::<AtomicBool>::default();
        for number in 0..TOPICS {
            let topic = format!("events-{period}-{number}");
            let last = Arc::new(AtomicU64::new(UNKNOWN));
            tasks.spawn(read(client(), format!("{topic}[0]"), last.clone()));
            tasks.spawn(publish(client(), topic, last, is_stopped.clone()));
        }
        Streams { tasks, is_stopped }
    }

    /// Stops the publishers, and waits until the readers have seen every entry.
    pub async fn stop(self) -> String {
        self.is_stopped.store(true, Ordering::Relaxed);
        // The publisher and the reader of a topic count the same entries.
        let entries = self.tasks.join_all().await.iter().sum::<u64>() / 2;
        assert!(entries > 0, "nothing was published");
        format!("{entries} entries, each read once and in order")
    }
}

/// Publishes entries until told to stop, and returns the number of entries.
async fn publish(
    mut client: Client,
    topic: String,
    last: Arc<AtomicU64>,
    is_stopped: Arc<AtomicBool>,
) -> u64 {
    retry(&mut client, redis::cmd("T.CREATE").arg(&topic).arg(1)).await;
    let mut number = 0;
    while !is_stopped.load(Ordering::Relaxed) {
        number += 1;
        // The sequence number lets the stream deduplicate a retried request.
        let mut request = redis::cmd("T.PUBLISH");
        request.arg(&topic).arg(&["key", "ONCE", "publisher"]).arg(number);
        retry(&mut client, request.arg("number").arg(number)).await;
        client.pause().await;
    }
    last.store(number, Ordering::Relaxed);
    number
}

/// Reads a stream up to its last entry, and returns the number of entries.
async fn read(mut client: Client, stream: String, last: Arc<AtomicU64>) -> u64 {
    let mut position = "0".to_owned();
    let mut seen = 0;
    while seen != last.load(Ordering::Relaxed) {
        let mut request = redis::cmd("XREAD");
        request.arg(&["COUNT", "100", "BLOCK", "200", "STREAMS"]).arg(&stream).arg(&position);
        let reply = retry(&mut client, &request).await;
        let streams: Option<XreadReply> = from_redis_value(reply).expect("streams with entries");
        for (id, fields) in streams.into_iter().flatten().flat_map(|(_, entries)| entries) {
            seen += 1;
            assert_eq!(fields, ["number", &seen.to_string()], "{id} of {stream}");
            position = id;
        }
    }
    seen
}

/// Retries a request until it is answered.
async fn retry(client: &mut Client, request: &Cmd) -> Value {
    loop {
        if let Reply::Said(reply) = client.send(request).await {
            return reply;
        }
        client.pause().await;
    }
}
