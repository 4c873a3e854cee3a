//! The services that a simulated node's commands use. Each node has its own transaction runner, and
//! published messages are recorded instead of going to a broker.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_commands::Command;
use flin_commands::Messages;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_dispatch::client_memory::ClientMemory;
use flin_dispatch::repeats::RepeatFilter;
use flin_dispatch::transaction::{TransactionMetrics, Transactions};
use flin_dispatch::{Dependencies, Services};
use flin_groups::clock::Clock;
use flin_groups::routing::router::Router;
use flin_proto::peer::Publication;

use crate::ids::ProcessId;
use crate::outgoing::ONE_THREAD;

/// The messages that transactions have published on any node.
#[derive(Default)]
pub struct Published {
    payloads: Mutex<Vec<Bytes>>,
    repeats: Mutex<RepeatFilter>,
}

/// Returns a process's services, and the task that runs its optimistic transactions.
pub(crate) fn start(
    id: ProcessId,
    router: Router,
    clock: Arc<dyn Clock>,
    published: Arc<Published>,
) -> (Arc<Services>, impl Future<Output = ()>) {
    let seed = u64::from(id.machine.0) << 48 | u64::from(id.incarnation) << 32;
    let (transactions, runner) = Transactions::without_threads(router.clone(), clock.clone(), seed);
    let memory = ClientMemory::new(u64::MAX);
    let metrics = TransactionMetrics::default();
    let dependencies = Dependencies {
        router,
        clock,
        messages: published,
        memory,
        metrics,
        transactions,
        incarnation: seed,
    };
    (Services::new(dependencies), runner)
}

impl Published {
    /// Returns how many times `payload` was published.
    pub(crate) fn count(&self, payload: &Bytes) -> usize {
        self.payloads.lock().expect(ONE_THREAD).iter().filter(|known| *known == payload).count()
    }
}

impl Messages for Published {
    fn subscribers(&self, _: &Publication) -> u64 {
        0
    }

    fn publish(&self, publication: Publication) {
        if self.repeats.lock().expect(ONE_THREAD).is_new(&publication) {
            self.payloads.lock().expect(ONE_THREAD).push(publication.payload);
        }
    }

    fn delivered(&self) -> futures::future::BoxFuture<'static, ()> {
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
