//! A test fixture for the FlinCluster `demo`, with an in-memory API server, in-memory nodes and an
//! operator that can be restarted.

use std::sync::Arc;
use std::time::Duration;

use flin_crds::{FlinCluster, FlinClusterStatus};
use flin_operator::failpoint::Failpoints;
use flin_operator::metrics::Metrics;
use flin_operator::nodes::{AdminCommand, Nodes, RaftGroups, Report, Role};
use flin_operator::platform::Platform;
use flin_operator::reconcile::{Context, Error, reconcile};
use flin_operator::validate::Defaults;
use flin_proto::admin::member::State;
use flin_proto::admin::{Member, Rebalance, RebalanceSettings};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::controller::Action;
use serde_json::{Value, json};

use crate::fake_api_server::FakeApiServer;
use crate::fake_nodes::FakeNodes;

pub const DEMO: &str = "/apis/flin.io/v1alpha1/namespaces/flin/flinclusters/demo";
pub const STATEFULSET: &str = "/apis/apps/v1/namespaces/flin/statefulsets/demo";
pub const SECRET: &str = "/api/v1/namespaces/flin/secrets/demo-auth";
pub const BOOTSTRAP: &str = "/api/v1/namespaces/flin/configmaps/demo-bootstrap";
pub const SERVICE: &str = "/api/v1/namespaces/flin/services/demo";
pub const BUDGET: &str = "/apis/policy/v1/namespaces/flin/poddisruptionbudgets/demo";

/// A FlinCluster under test.
pub struct TestCluster {
    pub api: FakeApiServer,
    pub nodes: Arc<FakeNodes>,
    /// The default node image. A change takes effect when the operator is restarted.
    pub node_image: String,
    /// The cluster DNS domain that the operator starts with.
    pub cluster_domain: String,
    /// The platform that the operator detects when it starts.
    pub platform: Platform,
    pub context: Arc<Context>,
}

impl TestCluster {
    /// Returns a FlinCluster that has just been created.
    pub fn new() -> Self {
        Self::with_spec(json!({"storage": {"size": "2Gi"}}))
    }

    pub fn with_spec(spec: Value) -> Self {
        let api = FakeApiServer::default();
        api.put(
            DEMO,
            json!({"apiVersion": "flin.io/v1alpha1", "kind": "FlinCluster",
                   "metadata": {"generation": 1}, "spec": spec}),
        );
        let nodes = Arc::new(FakeNodes::default());
        let node_image = "flin-node:0.5.0".to_owned();
        let cluster_domain = "cluster.local".to_owned();
        let platform = Platform::default();
        let context = operator(&api, &nodes, &node_image, &cluster_domain, platform);
        Self { api, nodes, node_image, cluster_domain, platform, context }
    }

    /// Returns a cluster that is formed and running, so the operator has nothing to do.
    pub async fn running() -> Self {
        Self::new().started().await
    }

    pub async fn started(self) -> Self {
        self.passes(2).await;
        self.start_pods();
        self.respond();
        self.passes(3).await;
        self.api.writes();
        self.api.events();
        self
    }

    /// Changes the spec and increments the generation, as an edit by a user would.
    pub fn change_spec(&self, change: impl FnOnce(&mut Value)) {
        self.api.change(DEMO, |demo| {
            change(&mut demo["spec"]);
            let generation = demo["metadata"]["generation"].as_i64().unwrap_or_default();
            demo["metadata"]["generation"] = json!(generation + 1);
        });
    }

    /// Returns the StatefulSet's `spec.replicas`.
    pub fn statefulset_replicas(&self) -> u64 {
        let set = self.api.get(STATEFULSET).expect("it is there");
        set["spec"]["replicas"].as_u64().expect("it is a number")
    }

    /// Simulates the StatefulSet controller and the kubelets by creating missing pods and deleting
    /// surplus pods.
    pub fn sync_pods(&self) {
        let replicas = usize::try_from(self.statefulset_replicas()).expect("it is small");
        for ordinal in 0..20 {
            let exists = self.api.get(&pod_path(ordinal)).is_some();
            if ordinal < replicas && !exists {
                self.put_pod(ordinal, json!({}));
            } else if ordinal >= replicas && exists {
                self.api.remove(&pod_path(ordinal));
            }
        }
    }

    /// Adds every node that has a pod but is not a member to the cluster, with a new id.
    pub fn nodes_join(&self) {
        let replicas = self.statefulset_replicas();
        self.change_report(|report| {
            for ordinal in 0..replicas {
                let name = format!("demo-{ordinal}");
                if !report.members.iter().any(|member| member.name == name) {
                    let last = report.members.iter().map(|member| member.node_id).max();
                    let node_id = last.unwrap_or_default().max(9) + 1;
                    let Member { version, feature_level, .. } = report.members[0].clone();
                    let member = Member { name, node_id, alive: true, ..Member::default() };
                    report.members.push(Member { version, feature_level, ..member });
                    report.rebalance.balanced = false;
                    report.rebalance.replicas_left = 30;
                }
            }
        });
    }

    /// Completes all replica moves.
    pub fn moves_finish(&self) {
        self.change_report(|report| {
            report.rebalance = Rebalance {
                balanced: true,
                settings: report.rebalance.settings,
                ..Rebalance::default()
            };
            for member in &mut report.members {
                let serves = member.state() == State::Serving;
                member.holds = if serves { 65 } else { 0 };
            }
        });
    }

    /// Returns `status.scale.phase`.
    pub fn scale_phase(&self) -> flin_crds::ScalePhase {
        self.status().scale.expect("it is recorded").phase
    }

    /// Returns the commands that the nodes have accepted since the last call.
    pub fn commands(&self) -> Vec<AdminCommand> {
        std::mem::take(&mut self.nodes.commands.lock().expect("not poisoned"))
    }

    /// Restarts the operator, which discards its in-memory state.
    pub fn restart_operator(&mut self) {
        self.context =
            operator(&self.api, &self.nodes, &self.node_image, &self.cluster_domain, self.platform);
    }

    pub fn context_mut(&mut self) -> &mut Context {
        Arc::get_mut(&mut self.context).expect("no pass runs")
    }

    pub async fn pass(&self) -> Result<Action, Error> {
        self.reconcile_object(self.demo()).await
    }

    /// Runs a reconcile pass that starts from `view`, which may be stale.
    pub async fn reconcile_object(&self, view: FlinCluster) -> Result<Action, Error> {
        reconcile(Arc::new(view), Arc::clone(&self.context)).await
    }

    pub async fn passes(&self, count: usize) {
        for _ in 0..count {
            self.pass().await.expect("nothing fails here");
        }
    }

    pub fn demo(&self) -> FlinCluster {
        let json = self.api.get(DEMO).expect("demo is there");
        serde_json::from_value(json).expect("it is a FlinCluster")
    }

    pub fn status(&self) -> FlinClusterStatus {
        self.demo().status.expect("demo has a status")
    }

    pub fn condition(&self, type_: &str) -> Condition {
        let conditions = self.status().conditions;
        conditions.into_iter().find(|condition| condition.type_ == type_).expect("it is there")
    }

    /// Returns a condition's status and reason, as in `True AllPartitionsLed`.
    pub fn condition_summary(&self, type_: &str) -> String {
        let condition = self.condition(type_);
        format!("{} {}", condition.status, condition.reason)
    }

    pub fn has_condition(&self, type_: &str) -> bool {
        self.status().conditions.iter().any(|condition| condition.type_ == type_)
    }

    pub fn cluster_id(&self) -> String {
        self.status().bootstrap.expect("its creation is recorded").cluster_id
    }

    /// Returns the phase recorded in the bootstrap file.
    pub fn published_phase(&self) -> String {
        let config = self.api.get(BOOTSTRAP).expect("it is there");
        let record = config["data"]["cluster.json"].as_str().expect("it is text");
        let record: Value = serde_json::from_str(record).expect("it is JSON");
        record["phase"].as_str().expect("it is text").to_owned()
    }

    /// Creates the three pods, all ready.
    pub fn start_pods(&self) {
        for ordinal in 0..3 {
            self.put_pod(ordinal, json!({}));
        }
    }

    pub fn put_pod(&self, ordinal: usize, container: Value) {
        let set = self.api.get(STATEFULSET).expect("it is there");
        let owner = set["metadata"]["uid"].clone();
        let annotations = set["spec"]["template"]["metadata"]["annotations"].clone();
        let image = set["spec"]["template"]["spec"]["containers"][0]["image"].clone();
        let is_ready = if container == json!({}) { "True" } else { "False" };

        self.api.put(
            &pod_path(ordinal),
            json!({
                "metadata": {
                    "annotations": annotations,
                    "labels": {"flin.io/cluster": "demo"},
                    "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet",
                                         "name": "demo", "uid": owner, "controller": true}],
                },
                "spec": {"containers": [{"name": "node", "image": image}]},
                "status": {
                    "podIP": format!("10.0.0.{}", ordinal + 1),
                    "conditions": [{"type": "Ready", "status": is_ready,
                                    "lastTransitionTime": "2026-01-01T00:00:00Z"}],
                    "containerStatuses": [merged(
                        json!({"name": "node", "image": "", "imageID": "", "ready": true,
                               "restartCount": 0}),
                        container)],
                },
            }),
        );
    }

    /// Creates a pod's volume claim as the StatefulSet controller would, with storage class `fast`.
    pub fn put_claim(&self, ordinal: usize) {
        let set = self.api.get(STATEFULSET).expect("it is there");
        let mut claim = set["spec"]["volumeClaimTemplates"][0].clone();
        claim["metadata"]["labels"] = set["spec"]["selector"]["matchLabels"].clone();
        claim["spec"]["storageClassName"] = json!("fast");
        claim["status"]["capacity"] = claim["spec"]["resources"]["requests"].clone();
        self.api.put(&claim_path(ordinal), claim);
    }

    /// Returns a field of an object, or null if the object or the field does not exist.
    pub fn field(&self, path: &str, pointer: &str) -> Value {
        self.api.get(path).and_then(|object| object.pointer(pointer).cloned()).unwrap_or_default()
    }

    /// Returns the ordinals of the existing pods.
    pub fn pods(&self) -> Vec<usize> {
        (0..20).filter(|ordinal| self.api.get(&pod_path(*ordinal)).is_some()).collect()
    }

    /// Checks that further passes write nothing.
    pub async fn assert_idle(&self) {
        self.api.writes();
        self.passes(2).await;
        assert_eq!(self.api.writes(), Vec::<String>::new());
    }

    /// Makes the nodes report a healthy cluster.
    pub fn respond(&self) {
        let id = self.cluster_id();
        *self.nodes.report.lock().expect("not poisoned") = Some(healthy(&id));
    }

    /// Makes the nodes report these versions. Version 0.N supports feature level N.
    pub fn run_versions(&self, versions: [&str; 3]) {
        self.change_report(|report| {
            for (member, version) in report.members.iter_mut().zip(versions) {
                member.version = version.to_owned();
                let minor = version.split('.').nth(1).expect("it has a minor version");
                member.feature_level = minor.parse().expect("it is a number");
            }
            report.version = versions.iter().min().expect("there are three").to_string();
        });
    }

    /// Makes the nodes report a single Raft group, led by the pod with this ordinal.
    pub fn one_group_led_by(&self, ordinal: usize) {
        self.change_report(|report| {
            report.raft_groups = RaftGroups { count: 1, wanted: 1, ..RaftGroups::default() };
            for (index, member) in report.members.iter_mut().enumerate() {
                member.leaders = if index == ordinal { 64 } else { 0 };
            }
        });
    }

    /// Modifies the report that the nodes return.
    pub fn change_report(&self, change: impl FnOnce(&mut Report)) {
        let mut report = self.nodes.report.lock().expect("not poisoned");
        change(report.as_mut().expect("the nodes answer"));
    }
}

/// Returns the status of a container that is waiting for the given reason.
pub fn waiting(reason: &str) -> Value {
    json!({"ready": false, "state": {"waiting": {"reason": reason}}})
}

pub fn claim_path(ordinal: usize) -> String {
    format!("/api/v1/namespaces/flin/persistentvolumeclaims/data-demo-{ordinal}")
}

pub fn pod_path(ordinal: usize) -> String {
    format!("/api/v1/namespaces/flin/pods/demo-{ordinal}")
}

/// Returns the default `spec.rebalance` settings.
pub fn default_rebalance() -> RebalanceSettings {
    RebalanceSettings {
        paused: false,
        max_moves: 4,
        bytes_per_second: 0,
        replace_after_seconds: 600,
    }
}

pub fn healthy(cluster_id: &str) -> Report {
    let member = |node_id: u64| Member {
        name: format!("demo-{}", node_id - 1),
        node_id,
        alive: true,
        replicas: 64,
        leaders: 21,
        holds: 65,
        version: "0.5.0".to_owned(),
        feature_level: 5,
        ..Member::default()
    };

    Report {
        address: "10.0.0.1:6381".to_owned(),
        cluster_id: cluster_id.to_owned(),
        partitions: 64,
        replication_factor: 3,
        revision: 1,
        meta_led: true,
        rebalance: Rebalance {
            balanced: true,
            settings: Some(default_rebalance()),
            ..Rebalance::default()
        },
        raft_groups: RaftGroups { count: 64, ..RaftGroups::default() },
        members: (1..=3).map(member).collect(),
        version: "0.5.0".to_owned(),
        feature_level: 5,
        oldest_version: "0.5.0".to_owned(),
        role: Some(Role::Primary),
        ..Report::default()
    }
}

fn merged(mut base: Value, more: Value) -> Value {
    for (key, value) in more.as_object().expect("it is an object") {
        base[key] = value.clone();
    }
    base
}

fn operator(
    api: &FakeApiServer,
    nodes: &Arc<FakeNodes>,
    node_image: &str,
    cluster_domain: &str,
    platform: Platform,
) -> Arc<Context> {
    let defaults = Defaults {
        node_image: node_image.to_owned(),
        cluster_domain: cluster_domain.to_owned(),
        platform,
    };
    let nodes = Arc::clone(nodes) as Arc<dyn Nodes>;
    let metrics = Arc::new(Metrics::default());
    let name = "operator-0".to_owned();
    let failpoint = Failpoints::default();
    Arc::new(Context::new(api.client(), nodes, defaults, metrics, name, failpoint))
}

/// Returns the result of a pass that schedules the next pass after `seconds` seconds.
pub fn requeued(seconds: u64) -> Action {
    Action::requeue(Duration::from_secs(seconds))
}
