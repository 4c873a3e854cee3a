//! A NATS key-value bucket.

use async_nats::jetstream::kv;

use super::{REPLICAS, connect, to_text};
use crate::load::messaging::until_accepted;

const NAME: &str = "bench";

/// The bucket, accessed through one server.
pub struct Bucket(Box<kv::Store>);

impl Bucket {
    /// Creates the bucket through the server at `host:port`. The bucket may already exist.
    pub(in crate::load) async fn create(address: &str) -> Result<(), String> {
        let config =
            kv::Config { bucket: NAME.to_owned(), num_replicas: REPLICAS, ..Default::default() };
        connect(address).await?.create_key_value(config).await.map(drop).map_err(to_text)
    }

    /// Opens the existing bucket through the server at `host:port`.
    pub(in crate::load) async fn open(address: &str) -> Result<Bucket, String> {
        let context = connect(address).await?;
        let store = until_accepted(async || context.get_key_value(NAME).await.map_err(to_text));
        Ok(Bucket(Box::new(store.await?)))
    }

    /// Writes a key. The write is acknowledged once a majority of the replicas has it.
    ///
    /// # Errors
    /// Fails if the write is not acknowledged. It may still have taken effect.
    pub(in crate::load) async fn put(&self, key: &str, value: &[u8]) -> Result<(), String> {
        self.0.put(key, value.to_vec().into()).await.map(drop).map_err(to_text)
    }

    /// Reads a key from whichever replica responds. That replica is not guaranteed to have the last
    /// acknowledged write, so the value may be stale.
    pub(in crate::load) async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(self.0.get(key).await.map_err(to_text)?.map(Vec::from))
    }
}
