//! Watches a FlinCluster while a scenario runs. The watcher follows the object, its pods, its
//! PodDisruptionBudget, and the measurements of a probe Job that runs alongside the cluster. It
//! compares the status with the measurements every second and fails the scenario at the first
//! incorrect status.

mod observation;
mod pods;
mod status_checker;

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Api;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event, watcher};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use observation::{Observation, PhaseChange};
pub(crate) use pods::Pods;

use self::status_checker::StatusChecker;
use super::flincluster::FlinCluster;
use super::job::Job;
use super::operator;
use crate::traffic::recorder::unix_us;
use crate::traffic::{Note, OutputLine};

/// How often the status is compared with the measurements.
const COMPARE_EVERY: Duration = Duration::from_secs(1);
/// The time limit of the probe Job, which is longer than any scenario.
const PROBE_JOB_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The watcher's options.
#[derive(Debug, Clone)]
pub(crate) struct WatchOptions {
    /// The number of partitions in the cluster.
    pub(crate) partitions: u32,
    /// The interval between reads of each partition.
    pub(crate) probe_ms: u64,
    /// The Kubernetes node that the probe Job runs on.
    pub(crate) machine: Option<String>,
}

/// The watcher, which runs concurrently with the scenario.
pub(crate) struct StatusWatcher {
    cluster: FlinCluster,
    job: Job,
}

/// Everything that the watcher has observed so far.
pub(crate) struct Observer {
    observation: watch::Sender<Observation>,
    phases: RefCell<Vec<PhaseChange>>,
    pods: RefCell<Pods>,
}

impl StatusWatcher {
    /// Starts the probe Job.
    ///
    /// # Errors
    /// Fails if the Job does not start.
    pub(crate) async fn start(cluster: &FlinCluster, options: &WatchOptions) -> Result<Self> {
        let partitions = options.partitions.to_string();
        let probe_ms = options.probe_ms.to_string();
        let target = cluster.address();
        let admin = cluster.admin_address();
        let args = [
            "traffic",
            "watch",
            "--target",
            &target,
            "--admin",
            &admin,
            "--partitions",
            &partitions,
            "--probe-ms",
            &probe_ms,
            "--request-timeout-ms",
            "1000",
        ];

        let mut job = cluster.job("watch", args.map(str::to_owned).into());
        job.machine.clone_from(&options.machine);
        let job = cluster
            .namespace
            .start_job(job, PROBE_JOB_TIMEOUT)
            .await
            .context("watch the cluster")?;
        Ok(Self { cluster: cluster.clone(), job })
    }

    /// Watches the cluster until its status is incorrect.
    ///
    /// # Errors
    /// Returns the first incorrect status, or the reason why watching failed.
    pub(crate) async fn run(self, observer: &Observer) -> Result<Infallible> {
        let Self { cluster, job } = self;
        let ended = futures::try_join!(
            follow_probe_results(job, observer),
            follow_object(&cluster, observer),
            follow_pods(&cluster, observer),
            follow_budget(&cluster, observer),
            compare(&cluster, observer),
        );
        ended.map(|(never, ..)| never)
    }
}

impl Observer {
    /// Creates an observer that has not seen anything yet.
    pub(crate) fn new() -> Self {
        let (observation, _) = watch::channel(Observation::default());
        Self { observation, phases: RefCell::default(), pods: RefCell::default() }
    }

    /// Returns the latest observation.
    pub(crate) fn now(&self) -> Observation {
        self.observation.borrow().clone()
    }

    /// Waits until an observation satisfies `holds`, and returns that observation. The predicate is
    /// evaluated on every change.
    ///
    /// # Errors
    /// Fails after `time_limit`. The error includes the latest observation.
    pub(crate) async fn until(
        &self,
        what: &str,
        time_limit: Duration,
        holds: impl Fn(&Observation) -> bool,
    ) -> Result<Observation> {
        let mut observations = self.observation.subscribe();
        let waited =
            timeout(time_limit, observations.wait_for(|observation| holds(observation))).await;
        match waited {
            Ok(Ok(observation)) => Ok(observation.clone()),
            Ok(Err(_)) => bail!("the watcher ended"),
            Err(_) => Err(anyhow!(
                "timed out after {} s: {what}\n  seen instead: {}",
                time_limit.as_secs(),
                self.observation.borrow().summary()
            )),
        }
    }

    /// Returns the status's phase changes since `from_us` (microseconds since the Unix epoch).
    pub(crate) fn phases_since(&self, from_us: u64) -> Vec<PhaseChange> {
        self.phases.borrow().iter().filter(|phases| phases.at_us >= from_us).cloned().collect()
    }

    /// Forgets pods that no longer exist.
    pub(crate) fn forget_pods(&self) {
        self.pods.borrow_mut().forget();
    }

    /// Returns the pods seen since the last call to [`Observer::forget_pods`].
    pub(crate) fn pods(&self) -> Pods {
        self.pods.borrow().clone()
    }

    fn record_object(&self, object: Value) {
        let phases = PhaseChange::of(unix_us(), &object);
        let mut all = self.phases.borrow_mut();
        if all.last().is_none_or(|last| !last.has_same_phases(&phases)) {
            all.push(phases);
        }
        drop(all);
        self.observation.send_modify(|observation| observation.object = object);
    }
}

async fn follow_probe_results(mut job: Job, observer: &Observer) -> Result<Infallible> {
    while let Some(line) = job.next().await? {
        match line {
            OutputLine::Note(Note::ProbeResult(probe)) => {
                observer.observation.send_modify(|observation| observation.probe = probe)
            }
            OutputLine::Note(Note::Problem { text }) => bail!("the probe Job reported: {text}"),
            OutputLine::Other(text) => eprintln!("    watch: {text}"),
            OutputLine::Note(_) | OutputLine::Record(_) => {}
        }
    }
    bail!("the probe Job exited")
}

async fn follow_object(cluster: &FlinCluster, observer: &Observer) -> Result<Infallible> {
    let selector = watcher::Config::default().fields(&format!("metadata.name={}", cluster.name));
    follow(cluster.api.clone(), selector, |event| {
        let (Event::Apply(object) | Event::InitApply(object)) = event else { return };
        let mut data = object.data;
        data["metadata"] = json!({"generation": object.metadata.generation});
        observer.record_object(data);
    })
    .await
}

async fn follow_pods(cluster: &FlinCluster, observer: &Observer) -> Result<Infallible> {
    let selector = watcher::Config::default().labels(&format!("flin.io/cluster={}", cluster.name));
    follow(cluster.namespace.api::<Pod>(), selector, |event| observer.pods.borrow_mut().take(event))
        .await
}

async fn follow_budget(cluster: &FlinCluster, observer: &Observer) -> Result<Infallible> {
    let selector = watcher::Config::default().fields(&format!("metadata.name={}", cluster.name));
    follow(cluster.namespace.api::<PodDisruptionBudget>(), selector, |event| {
        let disruptions = match event {
            Event::Apply(budget) | Event::InitApply(budget) => {
                // `maxUnavailable` includes the pods that have no replicas. The selector excludes
                // those pods, so subtract them.
                let spec = budget.spec.unwrap_or_default();
                let exempt = &json!(spec.selector)["matchExpressions"][0]["values"];
                let exempt = i32::try_from(exempt.as_array().map_or(0, Vec::len));
                match (spec.max_unavailable, exempt) {
                    (Some(IntOrString::Int(max)), Ok(exempt)) => Some(max - exempt),
                    _ => None,
                }
            }
            Event::Delete(_) => None,
            Event::Init | Event::InitDone => return,
        };
        observer.observation.send_modify(|observation| observation.disruptions = disruptions);
    })
    .await
}

/// Passes every watch event to `take`, indefinitely. Restarts the watch if it breaks.
async fn follow<K>(
    api: Api<K>,
    config: watcher::Config,
    mut take: impl FnMut(Event<K>),
) -> Result<Infallible>
where
    K: kube::Resource + Clone + serde::de::DeserializeOwned + std::fmt::Debug + Send + 'static,
{
    let events = watcher(api, config).default_backoff();
    let mut events: std::pin::Pin<Box<dyn Stream<Item = _>>> = Box::pin(events);
    while let Some(event) = events.next().await {
        match event {
            Ok(event) => take(event),
            Err(error) => eprintln!("    watch: {error}"),
        }
    }
    bail!("a watch ended")
}

async fn compare(cluster: &FlinCluster, observer: &Observer) -> Result<Infallible> {
    let begin = Instant::now();
    let mut checker = StatusChecker::default();
    loop {
        sleep(COMPARE_EVERY).await;

        // The status may be stale while no operator is active, so the next operator is given time
        // to update it.
        let operator = operator::active_pod(&cluster.namespace.kubernetes).await;
        let is_active = operator.is_ok_and(|pod| pod.is_some());
        let observation = observer.now();
        let pods = observer.pods();
        if let Some(problem) =
            checker.check(begin.elapsed(), is_active, &observation, &pods.ready())
        {
            bail!("wrong status: {problem}\n  observed: {}", observation.summary());
        }
    }
}
