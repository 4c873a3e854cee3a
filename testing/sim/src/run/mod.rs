//! Runs one plan: forms a cluster, runs the workloads under faults, heals it and checks the run.

mod checks;
mod clients;

use flin_check::linear::Operation;
use flin_storage::feature_level::FeatureLevel;
use tokio_util::sync::CancellationToken;

use crate::coverage::Coverage;
use crate::event::Event;
use crate::fault::{Fault, Role};
use crate::ids::MachineId;
use crate::invariants::Counts;
use crate::operator::Operator;
use crate::panics::{self, Panic};
use crate::plan::Plan;
use crate::prng::Prng;
use crate::runtime::Owner;
use crate::simulator::Simulator;
use crate::trace::Trace;
use crate::upgrade::LAST_RELEASE;
use crate::workload::blocking_pops::PopHistory;
use crate::workload::client::Activity;
use crate::workload::commit_faults::CommitCoverage;
use crate::workload::coordinators::CoordinatorActivity;
use crate::workload::documents::DocumentHistory;
use crate::workload::field_expiry::FieldHistory;
use crate::workload::flushes::FlushHistory;
use crate::workload::jobs::JobHistory;
use crate::workload::keys::{FIRST_REPLICA_READER, KeyHistory, Keyspace};
use crate::workload::pipelines::PipelineHistory;
use crate::workload::queue::QueueHistory;
use crate::workload::renames::RenameHistory;
use crate::workload::sorted_set::SortedSetHistory;
use crate::workload::stream::StreamHistory;
use crate::workload::topic::TopicHistory;
use crate::workload::transactions::TransactionHistory;

/// How long a new cluster may take to form.
const FORM_TIMEOUT_US: u64 = 30_000_000;
/// How long a new cluster is given to balance its leaders before the workloads start.
const BALANCE_US: u64 = 3_000_000;
/// How long the workloads may continue after the last fault, and how long they may take to stop.
const WORKLOAD_TIMEOUT_US: u64 = 120_000_000;
/// How long the cluster may take to converge after all faults have ended.
const CONVERGE_TIMEOUT_US: u64 = 180_000_000;
/// The interval between convergence checks, which are expensive.
const CONVERGENCE_CHECK_INTERVAL_US: u64 = 200_000;
/// How long one step of the final checks may take.
const FINAL_CHECK_TIMEOUT_US: u64 = 30_000_000;
/// A client's maximum pause between replica reads. The more these reads overlap, the longer the
/// checker takes.
const REPLICA_PAUSE_US: u64 = 1_000_000;

/// The outcome of a run.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// The plan that was run.
    pub plan: Plan,
    /// The violations that were found. The list is empty if the run passed.
    pub violations: Vec<String>,
    /// The panic that failed the run before any check did. It is also the first violation.
    pub panic: Option<Panic>,
    /// The run's counters.
    pub counts: Counts,
    /// The number of elections before the workloads started.
    pub initial_elections: u64,
    /// The injected faults.
    pub coverage: Coverage,
    /// The faults that were injected into coordinators' messages.
    pub commit_coverage: CommitCoverage,
    /// The history of the key workload.
    pub history: Vec<Operation>,
    /// The virtual duration, in microseconds.
    pub duration_us: u64,
    /// The run's trace.
    pub trace: Trace,
}

impl RunOutcome {
    /// Returns the number of operations with an unknown outcome.
    pub fn unknown(&self) -> usize {
        self.history.iter().filter(|operation| operation.to_us.is_none()).count()
    }
}

/// Runs a plan. The trace only keeps its lines if `traced` is set.
///
/// A panic fails the run, even if the product catches it.
///
/// # Panics
/// Panics, after printing the seed, if the simulation cannot set up the run or check its histories.
pub fn run(plan: &Plan, traced: bool) -> RunOutcome {
    let seed = plan.seed;
    let (run, panic) = panics::capture(seed, || Run::new(plan, traced));
    let mut run = run.unwrap_or_else(|| panic!("seed {seed} cannot start: {panic:?}"));

    let (_, panic) = panics::capture(seed, || run.execute());
    let is_first = !run.simulator.invariants.is_violated();
    if let Some(panic) = &panic {
        run.report_violation(panic.to_string());
    }

    let (outcome, late) = panics::capture(seed, || run.finish(panic.filter(|_| is_first)));
    outcome.unwrap_or_else(|| panic!("seed {seed} cannot finish: {late:?}"))
}

struct Run<'a> {
    plan: &'a Plan,
    simulator: Simulator,
    keyspace: Keyspace,
    key_history: KeyHistory,
    queue_history: QueueHistory,
    job_history: JobHistory,
    stream_history: StreamHistory,
    topic_history: TopicHistory,
    sorted_set_history: SortedSetHistory,
    field_history: FieldHistory,
    pop_history: PopHistory,
    transaction_history: TransactionHistory,
    flush_history: FlushHistory,
    rename_history: RenameHistory,
    pipeline_history: PipelineHistory,
    document_history: DocumentHistory,
    coordinators: CoordinatorActivity,
    activity: Activity,
    initial_elections: u64,
    /// The time at which the last fault is injected, or zero before the faults have started.
    faults_end_us: u64,
}

impl<'a> Run<'a> {
    fn new(plan: &'a Plan, traced: bool) -> Self {
        let mut prng = Prng::new(plan.seed ^ 0x5eed);
        let genesis = plan.genesis();
        let log_size = plan.log_size();
        let cluster_id = genesis.cluster_id;
        let mut simulator = Simulator::new(prng.fork(), genesis, log_size, Trace::new(traced));
        simulator.founding_level = plan.founding_level();
        simulator.hides_pauses = plan.hides_pauses;
        simulator.lease_reads = plan.lease_reads;
        simulator.handover_fault_percent = plan.handover_fault_percent;
        simulator.snapshot_step_us = plan.snapshot_step_us;
        simulator.no_space_percent = plan.no_space_percent;
        for machine_id in (0..plan.machines).map(MachineId) {
            simulator.add_machine(machine_id, plan.sync_us);
        }
        if !plan.upgrade.is_empty() {
            simulator
                .machines
                .values_mut()
                .for_each(|machine| machine.feature_level = LAST_RELEASE);
        }

        let initial_members = (0..plan.initial_members).map(MachineId).collect();
        simulator.control_plane.set_desired_members(initial_members);
        let keyspace = Keyspace {
            keys: plan.keys,
            partitioner: plan.partitioner(),
            clock_error_us: plan.clock_error_us(),
        };

        let operator = Operator {
            cluster_id,
            initial_level: plan.initial_level,
            key_families: plan.key_families(),
            time: simulator.time.clone(),
            endpoints: simulator.endpoints.clone(),
            control_plane: simulator.control_plane.clone(),
            spawner: simulator.spawner(),
            prng: prng.fork(),
        };
        simulator.spawner().spawn(Owner::External, operator.run());

        let job_history = JobHistory::new(keyspace.clock_error_max_us());
        Run {
            plan,
            simulator,
            keyspace,
            key_history: KeyHistory::default(),
            queue_history: QueueHistory::default(),
            job_history,
            stream_history: StreamHistory::default(),
            topic_history: TopicHistory::default(),
            sorted_set_history: SortedSetHistory::default(),
            field_history: FieldHistory::default(),
            pop_history: PopHistory::default(),
            transaction_history: TransactionHistory::default(),
            flush_history: FlushHistory::default(),
            rename_history: RenameHistory::default(),
            pipeline_history: PipelineHistory::default(),
            document_history: DocumentHistory::default(),
            coordinators: CoordinatorActivity::default(),
            activity: Activity::default(),
            initial_elections: 0,
            faults_end_us: 0,
        }
    }

    fn execute(&mut self) {
        if !self.form_cluster() {
            return;
        }

        // The faults start early if they have to hit the automatic raise of an old cluster.
        let is_old = self.level_before_faults() < FeatureLevel::OLDEST_SERVED;
        if is_old {
            self.start_faults();
            self.await_automatic_raise();
        }

        if self.has_queues() {
            self.run_to_end("create queues, a stream and a topic", |run| {
                let worker = run.worker();
                let reader = run.reader(0);
                let member = run.member(0);
                async move {
                    reader.prepare().await;
                    worker.prepare().await;
                    member.prepare().await;
                }
            });
        }

        if !is_old {
            self.start_faults();
        }
        self.run_workloads();
        if self.simulator.has_failed() {
            return;
        }

        let level = self.simulator.newest_state().map(|state| state.feature_level);
        let is_finalized = !self.plan.upgrade.is_empty() && level == Some(FeatureLevel::NEWEST);
        if is_finalized && !self.simulator.healed {
            self.simulator.invariants.counts.finalizations += 1;
        }

        self.simulator.compare_replicas();
        self.simulator.heal();
        self.await_convergence();

        if let Some(disaster) = self.plan.disaster
            && !self.simulator.has_failed()
        {
            self.simulator.strike(disaster);
            self.await_convergence();
        }

        if !self.simulator.has_failed() {
            self.drain();
        }
    }

    /// Returns the level that the cluster reaches before the faults start. Nodes of the current
    /// version raise an old cluster immediately.
    fn level_before_faults(&self) -> FeatureLevel {
        if self.plan.upgrade.is_empty() {
            self.plan.initial_level.max(FeatureLevel::OLDEST_SERVED)
        } else {
            self.plan.initial_level
        }
    }

    fn form_cluster(&mut self) -> bool {
        for member in self.plan.genesis().members {
            let machine_id = MachineId(u8::try_from(member.node_id.0 - 1).unwrap_or(0));
            self.simulator.mark_disk(machine_id, self.plan.founding_level());
            self.simulator.start(machine_id, member.node_id);
        }

        let level = self.level_before_faults();
        if !self.simulator.run_until(FORM_TIMEOUT_US, |simulator| simulator.is_formed_at(level)) {
            self.report_violation(format!("no cluster after {} s", FORM_TIMEOUT_US / 1_000_000));
            return false;
        }

        self.simulator.log(format!("the cluster has formed at feature level {level}"));
        let end_us = self.simulator.time.now_us() + BALANCE_US;
        self.simulator.run_until(end_us, |_| false);
        self.initial_elections = self.simulator.invariants.counts.elections;
        true
    }

    /// Schedules the faults and the steps of the upgrade.
    fn start_faults(&mut self) {
        self.simulator.schedule_faults(&self.plan.faults);
        for (after_us, step) in &self.plan.upgrade {
            self.simulator.schedule(*after_us, Event::Upgrade(*step));
        }
        self.faults_end_us = self.simulator.time.now_us() + self.plan.last_fault_us();
    }

    /// Waits until an old cluster serves requests. The raise needs every member, so the faults may
    /// delay it until they have ended.
    fn await_automatic_raise(&mut self) {
        let is_serving =
            |simulator: &mut Simulator| simulator.is_formed_at(FeatureLevel::OLDEST_SERVED);
        if self.simulator.run_until(self.faults_end_us, is_serving) {
            self.simulator.invariants.counts.automatic_raises += 1;
        } else if !self.simulator.has_failed() {
            self.simulator.heal();
            if !self.simulator.run_until(self.faults_end_us + CONVERGE_TIMEOUT_US, is_serving) {
                let error = self.simulator.convergence_error().unwrap_or_default();
                return self.report_violation(format!("an old cluster never serves: {error}"));
            }
        }
        self.simulator.log("the cluster serves requests");
    }

    /// Returns whether the run has queues, a stream, a topic, a sorted set, expiring fields and
    /// blocking pops. Leases cannot be checked if the clock error is unbounded.
    fn has_queues(&self) -> bool {
        self.plan.workers > 0 && self.keyspace.clock_error_us.is_some()
    }

    fn has_jobs(&self) -> bool {
        self.has_queues() && self.plan.jobs
    }

    /// Runs the workloads while faults are injected.
    fn run_workloads(&mut self) {
        let clients = u32::from(self.plan.clients);
        let faults_us = self.plan.last_fault_us().max(1_000_000);
        let operations_each = (self.plan.operations / clients).max(1);
        let spawner = self.simulator.spawner();
        for number in 0..clients {
            let client = self.key_client(number, 2 * faults_us / u64::from(operations_each));
            spawner.spawn(Owner::External, client.run());
        }
        for reader in 1..=u32::from(self.plan.replica_readers) {
            let client = self.key_client(reader * FIRST_REPLICA_READER, REPLICA_PAUSE_US);
            spawner.spawn(Owner::External, client.run_replica_reads());
        }

        let workers = if self.has_queues() { self.plan.workers } else { 0 };
        for number in 0..u32::from(workers) {
            let worker = self.worker();
            let reader = self.reader(number);
            let member = self.member(number);
            spawner.spawn(Owner::External, worker.run());
            spawner.spawn(Owner::External, reader.run());
            spawner.spawn(Owner::External, member.run());
            spawner.spawn(Owner::External, self.sorted_set_client().run());
            spawner.spawn(Owner::External, self.field_client().run());
            spawner.spawn(Owner::External, self.pop_client().produce());
            // Start two consumers, so that they take turns in a key's wait queue.
            spawner.spawn(Owner::External, self.pop_client().consume());
            spawner.spawn(Owner::External, self.pop_client().consume());
        }

        spawner.spawn(Owner::External, self.transaction_client().run());
        if self.plan.flushes {
            spawner.spawn(Owner::External, self.flush_client().run());
        }
        if self.plan.renames {
            spawner.spawn(Owner::External, self.rename_client().run());
        }
        self.start_pipeline_client();
        if self.has_jobs() {
            self.start_job_clients();
        }
        if self.plan.documents {
            spawner.spawn(Owner::External, self.document_client().run());
            spawner.spawn(Owner::External, self.document_client().run());
        }

        self.simulator.control_plane.set_regroups(self.plan.regroups);
        let history = self.key_history.clone();
        let operations = self.plan.operations;
        let faults_end_us = self.faults_end_us;
        let end_us = faults_end_us.max(self.simulator.time.now_us()) + WORKLOAD_TIMEOUT_US;
        self.simulator.run_until(end_us, |simulator| {
            history.ended() >= operations && simulator.time.now_us() > faults_end_us
        });
        self.simulator.control_plane.set_regroups(false);

        // Let clients finish their last operation, because it may take effect and must be recorded.
        let activity = self.activity.clone();
        activity.stop();
        self.simulator.run_until(end_us + WORKLOAD_TIMEOUT_US, |_| activity.is_idle());
    }

    /// Starts the pipeline workload, which aims at the faults of leaders and of forwarded requests.
    fn start_pipeline_client(&mut self) {
        let faults_start_us = self.faults_end_us - self.plan.last_fault_us();
        let mut fault_times_us = Vec::new();
        for planned in &self.plan.faults {
            if planned.role == Role::Leader
                || matches!(planned.fault, Fault::BreakConnections(_) | Fault::SlowRequests(_))
            {
                fault_times_us.push(faults_start_us + planned.at_us);
            }
        }

        let rounds = self.pipeline_client().run(self.plan.round_pause_us, fault_times_us);
        self.simulator.spawner().spawn(Owner::External, rounds);
    }

    fn start_job_clients(&mut self) {
        let spawner = self.simulator.spawner();
        spawner.spawn(Owner::External, self.job_client().administer());
        spawner.spawn(Owner::External, self.job_client().produce());
        // Start two workers, so that they compete for the limited leases.
        spawner.spawn(Owner::External, self.job_client().work());
        spawner.spawn(Owner::External, self.job_client().work());
    }

    /// Waits until the cluster has converged and all transactions have finished, and then compares
    /// the replicas.
    fn await_convergence(&mut self) {
        let start_us = self.simulator.time.now_us();
        let running = self.coordinators.running.clone();
        let stalls = self.plan.stalls_coordinators;
        let error = |simulator: &Simulator| {
            (!running.is_idle())
                .then(|| "a transaction still runs".to_owned())
                .or_else(|| simulator.convergence_error())
                .or_else(|| simulator.transaction_leftover(stalls))
        };

        let mut next_check_us = start_us;
        let has_converged = self.simulator.run_until(start_us + CONVERGE_TIMEOUT_US, |simulator| {
            let now_us = simulator.time.now_us();
            if now_us < next_check_us {
                return false;
            }
            next_check_us = now_us + CONVERGENCE_CHECK_INTERVAL_US;
            error(simulator).is_none()
        });
        if !has_converged && !self.simulator.has_failed() {
            let error = error(&self.simulator).unwrap_or_default();
            let seconds = CONVERGE_TIMEOUT_US / 1_000_000;
            return self.report_violation(format!("not converged after {seconds} s: {error}"));
        }

        self.simulator.log("the cluster has converged");
        self.simulator.compare_replicas();
    }

    /// Reads all keys to detect lost writes, and drains the queues, the stream and the topic.
    fn drain(&mut self) {
        self.run_to_end("read all keys", |run| {
            run.key_client(u32::from(run.plan.clients), 0).read_all()
        });
        self.run_to_end("read all lists", |run| run.transaction_client().read_all());
        self.run_to_end("read the pipelines' keys", |run| run.pipeline_client().read_all());
        if self.plan.flushes {
            self.run_to_end("read the flushed databases", |run| run.flush_client().read_all());
        }
        if self.plan.renames {
            self.run_to_end("read the renamed streams", |run| run.rename_client().read_all());
        }
        if self.plan.documents {
            self.run_to_end("read the documents", |run| run.document_client().read_all());
        }
        if self.has_queues() {
            self.run_to_end("drain the stream", |run| run.reader(0).drain());
            self.run_to_end("drain the queues", |run| run.worker().drain());
            self.run_to_end("drain the topic", |run| run.member(0).drain());
        }
        if self.has_jobs() {
            self.run_to_end("drain the job queue", |run| run.job_client().drain());
            self.run_to_end("see a schedule catch up", |run| run.job_client().read_ticks());
        }
        if self.has_queues() {
            self.run_to_end("read the sorted set", |run| run.sorted_set_client().drain());
            self.run_to_end("read the hashes", |run| run.field_client().drain());
            self.run_to_end("read what was not popped", |run| run.pop_client().drain());
            self.run_to_end("wake a blocked pop", |run| run.pop_client().check_wakeup());
        }
    }

    /// Runs a client task to completion, and reports a violation if it times out after the last
    /// fault.
    fn run_to_end<F: Future<Output = ()> + 'static>(
        &mut self,
        what: &str,
        task: impl FnOnce(&mut Self) -> F,
    ) {
        let done = CancellationToken::new();
        let task = task(self);
        let token = done.clone();
        self.simulator.spawner().spawn(Owner::External, async move {
            task.await;
            token.cancel();
        });
        let end_us = self.simulator.time.now_us().max(self.faults_end_us) + FINAL_CHECK_TIMEOUT_US;
        if !self.simulator.run_until(end_us, |_| done.is_cancelled())
            && !self.simulator.has_failed()
        {
            self.report_violation(format!("a healthy cluster does not let a client {what}"));
        }
    }

    fn report_violation(&mut self, violation: String) {
        self.simulator.invariants.report_violation(violation);
    }
}
