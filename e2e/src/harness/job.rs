//! Runs this binary as Jobs inside the cluster and follows their output line by line.

use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use flin_check::Record;
use futures::{AsyncBufRead, AsyncBufReadExt};
use k8s_openapi::api::batch::v1::Job as KubernetesJob;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, LogParams, PostParams};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::condition::{Poll, await_condition};
use super::namespace::TestNamespace;
use crate::traffic::{Note, OutputLine};

/// How long a Job's pod may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// How long after a pod exits its last lines may take to appear in the log.
const LOG_LAG_MAX: Duration = Duration::from_secs(10);
/// The pause before the log is read again.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a reconnecting Job uses each connection.
pub(crate) const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The path at which the Job's Secret is mounted.
const CREDENTIALS: &str = "/credentials";
/// The user id that the images run as.
const USER: i64 = 65_532;

/// The description of what a Job runs, and where.
#[derive(Debug, Clone, Default)]
pub(crate) struct JobOptions {
    pub(crate) name: String,
    pub(crate) args: Vec<String>,
    /// The name of the Secret that holds the Job's credentials.
    pub(crate) secret: Option<String>,
    /// Whether the Job replaces each connection after [`RECONNECT_INTERVAL`].
    pub(crate) reconnects: bool,
    /// The Kubernetes node that the Job must run on, or `None` for any node.
    pub(crate) machine: Option<String>,
    /// Whether the Job can see the processes of its Kubernetes node (`hostPID`).
    pub(crate) sees_processes: bool,
}

/// A running Job and its output so far.
pub(crate) struct Job {
    namespace: TestNamespace,
    pub(crate) pod: String,
    log: Option<Log>,
    /// The number of complete lines read so far.
    taken: usize,
    /// When the pod was first seen to have exited.
    ended: Option<Instant>,
    deadline: Instant,
}

type Log = Pin<Box<dyn AsyncBufRead + Send>>;

/// The complete output of a Job.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) records: Vec<Record>,
    pub(crate) notes: Vec<Note>,
}

impl TestNamespace {
    /// Starts a Job and waits until its pod is running.
    ///
    /// # Errors
    /// Fails if the Job does not start.
    pub(crate) async fn start_job(&self, options: JobOptions, timeout: Duration) -> Result<Job> {
        let deadline = Instant::now() + timeout;
        let name = options.name.clone();
        let job = manifest(&options, &self.kubernetes.image, timeout);
        let job: KubernetesJob = serde_json::from_value(job).context("the Job's manifest")?;
        let created = self.api().create(&PostParams::default(), &job).await;
        created.with_context(|| format!("create Job {name}"))?;

        let label = ListParams::default().labels(&format!("batch.kubernetes.io/job-name={name}"));
        let pods = self.api::<Pod>();
        let pod = await_condition(&format!("Job {name} runs"), START_TIMEOUT, async || {
            let list = pods.list(&label).await?;
            let Some(pod) = list.items.into_iter().next() else {
                return Ok(Poll::Pending("no pod".to_owned()));
            };
            let status = pod.status.unwrap_or_default();
            let phase = status.phase.unwrap_or_default();
            let states = status.container_statuses.unwrap_or_default();
            let waiting = states.into_iter().find_map(|c| c.state?.waiting?.reason);
            Ok(match phase.as_str() {
                "Running" | "Succeeded" | "Failed" => Poll::Ready(pod.metadata.name),
                _ => Poll::Pending(format!("{phase} {}", waiting.unwrap_or_default())),
            })
        })
        .await?;

        let pod = pod.context("the pod has no name")?;
        Ok(Job { namespace: self.clone(), pod, log: None, taken: 0, ended: None, deadline })
    }

    /// Runs a Job to completion.
    ///
    /// # Errors
    /// Fails if the Job does not start, does not finish, or reports a failure.
    pub(crate) async fn run_job(&self, options: JobOptions, timeout: Duration) -> Result<Output> {
        self.start_job(options, timeout).await?.finish().await
    }
}

impl Job {
    /// Returns the next line of output, or `None` once the pod has exited and all lines have been
    /// read.
    ///
    /// # Errors
    /// Fails if the Job exceeds its timeout.
    pub(crate) async fn next(&mut self) -> Result<Option<OutputLine>> {
        loop {
            if let Some(log) = &mut self.log {
                let mut line = String::new();
                let read = timeout_at(self.deadline, log.read_line(&mut line)).await;
                let read = read.with_context(|| format!("{} timed out", self.pod))?;
                // An incomplete line is not counted, so it is read again later.
                if let Some(line) = line.strip_suffix('\n').filter(|_| read.is_ok()) {
                    self.taken += 1;
                    return Ok(Some(OutputLine::parse(line)));
                }

                // The stream ended or broke. Check the pod to find out whether more output may
                // follow.
                self.log = None;
                if self.has_exited().await? && !self.has_unread_lines().await? {
                    let ended = *self.ended.get_or_insert_with(Instant::now);
                    if ended.elapsed() > LOG_LAG_MAX {
                        return Ok(None);
                    }
                    sleep(PAUSE).await;
                }
            }

            if Instant::now() > self.deadline {
                bail!("{} timed out", self.pod);
            }
            self.log = Some(self.follow().await?);
        }
    }

    /// Waits for a matching note, collecting all earlier output.
    ///
    /// # Errors
    /// Fails if the Job exits first.
    pub(crate) async fn until(
        &mut self,
        output: &mut Output,
        is_it: impl Fn(&Note) -> bool,
    ) -> Result<Note> {
        while let Some(line) = self.next().await? {
            if let OutputLine::Note(note) = &line
                && is_it(note)
            {
                return Ok(note.clone());
            }
            output.take(line, &self.pod)?;
        }
        bail!("{} ended early, after {} notes", self.pod, output.notes.len())
    }

    /// Collects all remaining output.
    ///
    /// # Errors
    /// Fails if the Job reports a failure, or exits without reporting that it has finished.
    pub(crate) async fn finish(self) -> Result<Output> {
        self.finish_into(Output::default()).await
    }

    /// Works like [`Job::finish`], but appends to previously collected output.
    ///
    /// # Errors
    /// See [`Job::finish`].
    pub(crate) async fn finish_into(mut self, mut output: Output) -> Result<Output> {
        while let Some(line) = self.next().await? {
            if line == OutputLine::Note(Note::Finished {}) {
                return Ok(output);
            }
            output.take(line, &self.pod)?;
        }
        bail!("{} ended without finishing", self.pod)
    }

    async fn follow(&self) -> Result<Log> {
        let options = LogParams { follow: true, ..Default::default() };
        let stream = self.namespace.api::<Pod>().log_stream(&self.pod, &options).await;
        let stream = stream.with_context(|| format!("follow {}", self.pod))?;
        let mut log: Log = Box::pin(stream);
        for _ in 0..self.taken {
            log.read_line(&mut String::new())
                .await
                .context("skip the lines that were already read")?;
        }
        Ok(log)
    }

    async fn has_exited(&self) -> Result<bool> {
        let pod = self.namespace.api::<Pod>().get(&self.pod).await?;
        let phase = pod.status.and_then(|status| status.phase).unwrap_or_default();
        Ok(phase == "Succeeded" || phase == "Failed")
    }

    /// Returns whether the log of an exited pod contains complete lines that have not been read
    /// yet.
    async fn has_unread_lines(&self) -> Result<bool> {
        let text = self.namespace.api::<Pod>().logs(&self.pod, &LogParams::default()).await?;
        Ok(text.matches('\n').count() > self.taken)
    }
}

impl Output {
    fn take(&mut self, line: OutputLine, pod: &str) -> Result<()> {
        match line {
            OutputLine::Record(record) => self.records.push(record),
            OutputLine::Note(Note::Problem { text }) => bail!("{pod}: {text}"),
            OutputLine::Note(note) => self.notes.push(note),
            OutputLine::Other(text) => eprintln!("    {pod}: {text}"),
        }
        Ok(())
    }
}

fn manifest(options: &JobOptions, image: &str, timeout: Duration) -> Value {
    let mut env = vec![
        json!({"name": "RUST_LIB_BACKTRACE", "value": "0"}),
        json!({"name": "E2E_LINGER_SECONDS", "value": LOG_LAG_MAX.as_secs().to_string()}),
    ];
    env.push(json!({"name": "E2E_CREDENTIALS", "value": CREDENTIALS}));
    if options.reconnects {
        env.push(
            json!({"name": "E2E_RECONNECT_MS", "value": RECONNECT_INTERVAL.as_millis().to_string()})
        );
    }

    let mut pod = json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 1,
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "containers": [{
            "name": "e2e",
            "image": image,
            "imagePullPolicy": "IfNotPresent",
            "args": options.args,
            "env": env,
            "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
            "securityContext": {
                "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
                "capabilities": {"drop": ["ALL"]},
            },
        }],
    });

    if let Some(secret) = &options.secret {
        pod["volumes"] = json!([{"name": "credentials", "secret": {"secretName": secret}}]);
        pod["containers"][0]["volumeMounts"] =
            json!([{"name": "credentials", "mountPath": CREDENTIALS}]);
    }
    if let Some(machine) = &options.machine {
        pod["nodeName"] = json!(machine);
    }
    if options.sees_processes {
        pod["hostPID"] = json!(true);
    }

    json!({
        "metadata": {"name": options.name},
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": timeout.as_secs().max(1),
            "template": {"spec": pod},
        },
    })
}
