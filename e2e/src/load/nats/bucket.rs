//! A key-value bucket, by what the official clients send for a put and a get.

use serde_json::json;

use super::link::{Server, accepted};

/// A bucket is a stream by this name.
const STREAM: &str = "KV_bench";
/// What the subjects of its keys begin with.
const KEYS: &str = "$KV.bench.";

/// The bucket, as one server shows it.
pub(in crate::load) struct Bucket(Server);

impl Bucket {
    /// The bucket on the server at `host:port`, which is connected to at the first request.
    pub(in crate::load) fn new(address: &str) -> Bucket {
        Bucket(Server::new(address))
    }

    /// Creates the bucket with a copy on each of three servers, else as the official clients do it.
    /// It may be there.
    ///
    /// # Errors
    /// Why it is not there, or not known to be.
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

    /// Writes a key. It is acknowledged once a majority of the copies has it.
    ///
    /// # Errors
    /// Why there was no acknowledgement; the write may have happened.
    pub(in crate::load) async fn put(&mut self, key: &str, value: &[u8]) -> Result<(), String> {
        accepted(&self.0.request(&format!("{KEYS}{key}"), value).await?)
    }

    /// Reads a key from whichever copy answers, as the official clients do. Nothing makes sure that
    /// this copy knows of the last acknowledged write: the value may be an old one.
    ///
    /// # Errors
    /// Why there was no answer.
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
