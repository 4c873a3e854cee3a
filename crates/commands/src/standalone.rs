//! Runs commands outside of a node, such as on the keys that were taken from a backup.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_data::keys::PartitionState;
use flin_data::operation::Read;
use flin_data::partitioner::Partitioner;
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::transaction::{Slice, Transaction, run_on_snapshot};
use flin_proto::peer::Publication;
use flin_resp::Value;
use flin_storage::engine::Reader;
use flin_storage::ids::{FeatureLevel, Timestamp};
use futures::future::BoxFuture;

use crate::redis::scripting::{Clocks, Scripting};
use crate::{Call, Command, Environment, Messages, Mode, Scheduling, Tx, errors};

/// The environment of a single client that has every permission, at a fixed time.
pub struct Standalone {
    now: Timestamp,
    scripting: Arc<Scripting>,
    messages: Arc<dyn Messages>,
}

impl Standalone {
    /// Creates an environment whose clock shows `now`.
    pub fn new(now: Timestamp) -> Self {
        let clocks = Clocks { monotonic_us: Box::new(|| 0), boot_us: Box::new(|| 0) };
        let scripting = Arc::new(Scripting::new(clocks));
        Standalone { now, scripting, messages: Arc::new(NoSubscribers) }
    }

    /// Executes a read-only `request` on `rows`, which hold a single partition with this `state`.
    /// A failure of the engine is returned as an `IOERR` reply.
    pub fn read(
        &self,
        rows: &dyn Reader,
        state: &PartitionState,
        database: Database,
        request: &[Bytes],
    ) -> Value {
        let Some(command) = Command::find(&request[0]) else {
            return errors::unknown_command(request);
        };
        let call = Call::new(command, database, request.to_vec());

        let read = &mut |rows: &dyn Reader, partition, read: &Read| {
            Ok(match read_partition(rows, partition, state, self.now, read)? {
                ReadOutcome::Reply(reply) => Some(reply),
                ReadOutcome::ExpireFirst => None,
            })
        };
        let mut reply = None;
        let body = |transaction: &mut Transaction<'_>| {
            reply = call.run(&mut Tx::new(transaction, self)).ok();
            Ok(())
        };

        let partitioner = Partitioner::new(1);
        match run_on_snapshot(rows, &partitioner, self.now, Slice::Bulk, None, read, body) {
            Ok(_) => reply.unwrap_or(errors::static_error("ERR the command needs a node")),
            Err(error) => Value::error(format!("IOERR {error}")),
        }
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
        self.now.0 * 1_000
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

struct NoSubscribers;

impl Messages for NoSubscribers {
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
