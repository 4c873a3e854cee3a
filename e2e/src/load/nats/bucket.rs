//! A NATS key-value bucket, accessed with the same put and get requests that the official clients
//! send.

use serde_json::json;

use super::link::{Server, accepted};

/// The name of the stream that backs the bucket.
const STREAM: &str = "KV_bench";
/// The subject prefix of the bucket's keys.
const KEYS: &str = "$KV.bench.";

/// The bucket, accessed through one server.
pub(in crate::load) struct Bucket(Server);

impl Bucket {
    /// Returns a handle to the bucket on the server at `host:port`. It connects on the first
    /// request.
    pub(in crate::load) fn new(address: &str) -> Bucket {
        Bucket(Server::new(address))
    }

    /// Creates the bucket with three replicas, and otherwise with the same settings as the official
    /// clients. The bucket may already exist.
    ///
    /// # Errors
    /// Fails if the bucket was not created or the outcome is unknown.
    pub(in crate::load) async fn create(&mut self) -> Result<(), String> {
        let config = json!({
            "name": STREAM,
            "subjects": [format!("{KEYS}>")],
            "num_replicas": 3,
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "max_msgs_per_subject": 1,
            "max_msgs": -1,
            "max_bytes": -1,
            "max_consumers": -1,
            "allow_rollup_hdrs": true,
            "allow_direct": true,
            "deny_delete": true,
        });
        let subject = format!("$JS.API.STREAM.CREATE.{STREAM}");
        accepted(&self.0.request(&subject, config.to_string().as_bytes()).await?)
    }

    /// Writes a key. The write is acknowledged once a majority of the replicas has it.
    ///
    /// # Errors
    /// Fails if the write is not acknowledged. It may still have taken effect.
    pub(in crate::load) async fn put(&mut self, key: &str, value: &[u8]) -> Result<(), String> {
        accepted(&self.0.request(&format!("{KEYS}{key}"), value).await?)
    }

    /// Reads a key from whichever replica responds, like the official clients. That replica is not
    /// guaranteed to have the last acknowledged write, so the value may be stale.
    ///
    /// # Errors
    /// Returns the reason why the read failed.
    pub(in crate::load) async fn get(&mut self, key: &str) -> Result<Option<Vec<u8>>, String> {
        let subject = format!("$JS.API.DIRECT.GET.{STREAM}.{KEYS}{key}");
        let message = self.0.request(&subject, b"").await?;
        match message.status() {
            None => Ok(Some(message.payload.to_vec())),
            Some(status) if status.starts_with("404") => Ok(None),
            Some(status) => Err(status),
        }
    }
}
