//! An in-memory database, and an environment for a client that has every permission.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::redis::scripting::{Clocks, Scripting};
use flin_commands::{Command, Environment, Messages, Mode, Scheduling};
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply};
use flin_data::partitioner::Partitioner;
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::transaction::{Abort, Fetch, Rows, Source, TransactionRead};
use flin_proto::peer::Publication;
use flin_resp::Value;
use flin_storage::engine::{self, Reader, Visit};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};
use futures::future::BoxFuture;

pub const PARTITIONS: u16 = 4;
/// The fixed time at which every script runs: 1,700,000,000 seconds after the Unix epoch.
pub const NOW: Timestamp = Timestamp(1_700_000_000_000);

/// A set of empty partitions. A script's writes stay in its transaction.
pub struct Empty;

impl Reader for Empty {
    fn get(&self, _: &[u8]) -> engine::Result<Option<Bytes>> {
        Ok(None)
    }

    fn scan(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> engine::Result<()> {
        Ok(())
    }

    fn scan_back(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> engine::Result<()> {
        Ok(())
    }
}

impl Source for Empty {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        let read = Read::Transaction(TransactionRead::Rows { key: key.clone(), fetch });
        let reply = self.read(Partitioner::new(PARTITIONS).partition_of(key), read)?;
        Rows::from_reply(reply).ok_or(Abort::Unavailable)
    }

    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        let mut state = PartitionState::initial();
        state.separate();
        match read_partition(self, partition, &state, NOW, &read) {
            Ok(ReadOutcome::Reply(reply)) => Ok(reply),
            _ => Err(Abort::Unavailable),
        }
    }
}

/// The environment of a node that has no other clients.
pub struct Standalone {
    scripting: Arc<Scripting>,
    messages: Arc<dyn Messages>,
}

impl Default for Standalone {
    fn default() -> Self {
        let clocks = Clocks { monotonic_us: Box::new(|| 0), boot_us: Box::new(|| 0) };
        Standalone { scripting: Arc::new(Scripting::new(clocks)), messages: Arc::new(Empty) }
    }
}

impl Environment for Standalone {
    fn scheduling(&self) -> Scheduling {
        Scheduling::DedicatedThread
    }

    fn may_begin(&self) -> bool {
        true
    }

    fn allows_bulk(&self) -> bool {
        false
    }

    fn mode(&self) -> Mode {
        Mode::Proxy
    }

    fn is_forwarded(&self) -> bool {
        false
    }

    fn has_flushed_scripts(&self) -> bool {
        false
    }

    fn received_us(&self) -> u64 {
        0
    }

    fn now_us(&self) -> u64 {
        NOW.0 * 1_000
    }

    fn feature_level(&self) -> FeatureLevel {
        FeatureLevel::NEWEST
    }

    fn scripting(&self) -> &Arc<Scripting> {
        &self.scripting
    }

    fn messages(&self) -> &Arc<dyn Messages> {
        &self.messages
    }

    fn allows(&self, _: &[Bytes]) -> bool {
        true
    }

    fn sees_key(&self, _: &[u8]) -> bool {
        true
    }

    fn reads_everything(&self) -> bool {
        true
    }

    fn authorize(&self, _: &'static Command, _: &[Bytes]) -> Option<Result<(), Value>> {
        Some(Ok(()))
    }

    fn touch(&self, _: &Command, _: &[u8]) {}

    fn ask_node(&self, _: &'static str, _: &[Bytes]) -> Option<Value> {
        None
    }
}

impl Messages for Empty {
    fn subscribers(&self, _: &Publication) -> u64 {
        0
    }

    fn publish(&self, _: Publication) {}

    fn delivered(&self) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    fn wants_events(&self) -> bool {
        false
    }

    fn publish_events(&self, _: &'static str, _: Vec<KeyEvent>) {}

    fn monitor_line(&self, _: Database, _: &Command, _: &[Bytes]) -> Option<Bytes> {
        None
    }

    fn feed_monitors(&self, _: Bytes) {}
}
