//! Tests for backups, schedules and restores. The tests simulate the Job controller and the
//! kubelet.

mod clouds;
mod demotions;
mod pods;
mod recreated;
mod restores;
mod schedules;
mod settings;
mod single;
mod stalls;
mod standbys;

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::test_cluster::TestCluster;

const BACKUPS: &str = "/apis/flin.io/v1alpha1/namespaces/flin/flinbackups";
const JOBS: &str = "/apis/batch/v1/namespaces/flin/jobs";
const POD: &str = "/api/v1/namespaces/flin/pods/task";

fn store() -> Value {
    json!({"volume": {"claimName": "backups"}})
}

/// Returns the result that `flin backup` reports when it succeeds.
fn result(time: &str) -> Value {
    json!({"name": "b", "cluster_id": "c", "time": time, "keys": 7, "stored_bytes": 99})
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().expect("it has a name")
}

fn container(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["containers"][0]
}

fn variable<'a>(workload: &'a Value, name: &str) -> Option<&'a Value> {
    container(workload)["env"].as_array()?.iter().find(|entry| entry["name"] == name)
}

/// Checks that a backup Job neither deletes other backups nor pushes them out of the retention
/// window.
fn assert_is_exempt_from_retention(job: &Value) {
    assert_eq!(container(job)["args"], json!(["create", format!("--name=gap-{}", name(job))]));
}

impl TestCluster {
    fn resource<K: DeserializeOwned>(&self, path: &str) -> Arc<K> {
        Arc::new(
            serde_json::from_value(self.api.get(path).expect("it exists")).expect("it is valid"),
        )
    }

    fn only(&self, collection: &str) -> Value {
        let [only] = self.api.all(collection).try_into().expect("there is exactly one");
        only
    }

    fn put_task_pod(&self, owner: &Value, state: Value) {
        let mut metadata = owner["spec"]["template"]["metadata"].clone();
        metadata["ownerReferences"] = json!([{"uid": owner["metadata"]["uid"]}]);
        let status = json!({"containerStatuses": [{"name": "flin", "state": state}]});
        self.api.put(POD, json!({"metadata": metadata, "status": status}));
    }

    fn append_pod_log(&self, owner: &Value, line: Value) {
        self.put_task_pod(owner, json!({"running": {}}));
        self.api.put(&format!("{POD}/log"), line);
    }

    fn finish_job(&self, code: i32, message: &Value) {
        let job = self.only(JOBS);
        self.put_task_pod(
            &job,
            json!({"terminated": {"exitCode": code, "message": message.to_string()}}),
        );
        let condition =
            json!({"type": if code == 0 { "Complete" } else { "Failed" }, "status": "True"});
        self.set_job_condition(condition);
    }

    fn set_job_condition(&self, condition: Value) {
        self.api.change(&format!("{JOBS}/{}", name(&self.only(JOBS))), |job| {
            job["status"] = json!({"conditions": [condition]})
        });
    }

    fn exceed_deadline(&self) {
        let reason = "DeadlineExceeded";
        self.set_job_condition(json!({"type": "Failed", "status": "True", "reason": reason}));
    }

    /// Creates a Kubernetes warning event for `object`.
    fn put_warning(&self, object: &Value, message: &str) {
        let event =
            json!({"involvedObject": {"uid": object["metadata"]["uid"]}, "message": message});
        self.api.put(&format!("/api/v1/namespaces/flin/events/{}", name(object)), event);
    }

    fn remove_job(&self) {
        self.api.remove(&format!("{JOBS}/{}", name(&self.only(JOBS))));
        self.api.remove(POD);
    }
}
