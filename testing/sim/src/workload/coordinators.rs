//! The transaction coordinators that workloads use. There is one on each node, and faults are
//! injected into its messages.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use flin_check::Outcome;
use flin_data::operation::Write;
use flin_groups::routing::requests::{BatchResult, RequestError};
use flin_groups::transaction::Coordinator;
use tokio_util::sync::CancellationToken;

use super::client::{Activity, Client};
use super::commit_faults::{CommitCoverage, FaultInjector, FaultyRouter};
use crate::endpoints::Endpoint;
use crate::ids::MachineId;
use crate::runtime::Owner;

/// The page size for copying values. Values with more elements than this are copied in pages.
pub(super) const PAGE_ELEMENTS: u32 = 2;

/// The faults and running transactions of all coordinators. Clones share the same state.
#[derive(Clone, Default)]
pub(crate) struct CoordinatorActivity {
    pub coverage: Rc<RefCell<CommitCoverage>>,
    /// The count of transactions whose coordinators are still running.
    pub running: Activity,
}

/// One client's coordinators.
pub(crate) struct Coordinators {
    activity: CoordinatorActivity,
    stalls: bool,
    /// The coordinator on each machine, and a token that is cancelled when it is killed.
    started: BTreeMap<MachineId, (Rc<Coordinator<FaultyRouter>>, CancellationToken)>,
}

impl Coordinators {
    /// Creates a client's coordinators. If `stalls` is set, some of their messages are delayed by
    /// more than 30 seconds.
    pub fn new(activity: CoordinatorActivity, stalls: bool) -> Self {
        Coordinators { activity, stalls, started: BTreeMap::new() }
    }

    /// Runs `work` on a node's coordinator, until it finishes or the coordinator is killed.
    pub(super) fn spawn(
        &mut self,
        client: &mut Client,
        (machine_id, endpoint): (MachineId, Endpoint),
        work: impl AsyncFnOnce(&Coordinator<FaultyRouter>) + 'static,
    ) {
        if self.started.get(&machine_id).is_none_or(|(_, killed)| killed.is_cancelled()) {
            self.start(client, machine_id, endpoint);
        }

        let (coordinator, killed) = self.started[&machine_id].clone();
        let running = self.activity.running.start();
        client.spawner.spawn(Owner::Process(machine_id), async move {
            let _running = running;
            tokio::select! {
                biased;
                () = killed.cancelled() => {}
                () = work(&coordinator) => {}
            }
        });
    }

    fn start(&mut self, client: &mut Client, machine_id: MachineId, endpoint: Endpoint) {
        let killed = CancellationToken::new();
        let injector = FaultInjector {
            router: endpoint.router,
            time: client.time.clone(),
            prng: client.prng.fork(),
            stalls: Rc::new(self.stalls.into()),
            killed: killed.clone(),
            coverage: self.activity.coverage.clone(),
        };
        let router = injector.start(&client.spawner, Owner::Process(machine_id));
        let coordinator = Coordinator::new(router, endpoint.clock, client.prng.next_u64())
            .without_blocking()
            .with_page_elements(PAGE_ELEMENTS);
        self.started.insert(machine_id, (Rc::new(coordinator), killed));
    }
}

/// Runs a transaction as a node does, replying to the client before the locks are released.
pub(super) async fn coordinate(
    coordinator: &Coordinator<FaultyRouter>,
    writes: Vec<Write>,
    complete: impl FnOnce(BatchResult),
) {
    let run = coordinator.run(writes.iter().flat_map(Write::keys).collect(), |transaction| {
        writes.iter().map(|write| transaction.write(write.clone())).collect()
    });
    match run.await {
        Ok((replies, committed)) => {
            complete(Ok(replies));
            coordinator.release(committed).await;
        }
        Err(error) => complete(Err(error)),
    }
}

/// Returns what a client can conclude about a transaction from its `result`.
pub(super) fn outcome_of<T>(result: &Result<T, RequestError>) -> Outcome {
    match result {
        Ok(_) => Outcome::Acknowledged,
        Err(RequestError::Unknown(_)) => Outcome::Unknown,
        Err(_) => Outcome::Failed,
    }
}
