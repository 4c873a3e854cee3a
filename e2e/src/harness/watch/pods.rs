//! Tracks a cluster's pods as they are created and deleted.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use kube::runtime::watcher::Event;

/// The observed pods, keyed by name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pods {
    /// The uid and readiness of each existing pod.
    there: BTreeMap<String, (String, bool)>,
    /// All uids seen for each pod name.
    pub(crate) uids: BTreeMap<String, BTreeSet<String>>,
    /// The maximum number of pods that were missing or not ready at the same time, out of all the
    /// pod names seen.
    pub(crate) missing_max: usize,
}

impl Pods {
    /// Returns the names of the ready pods.
    pub(super) fn ready(&self) -> BTreeSet<&str> {
        let ready = self.there.iter().filter(|(_, (_, ready))| *ready);
        ready.map(|(name, _)| name.as_str()).collect()
    }

    /// Forgets pods that no longer exist.
    pub(super) fn forget(&mut self) {
        let current_uid = |(name, (uid, _)): (&String, &(String, bool))| {
            (name.clone(), BTreeSet::from([uid.clone()]))
        };
        self.uids = self.there.iter().map(current_uid).collect();
        self.missing_max = 0;
    }

    pub(super) fn take(&mut self, event: Event<Pod>) {
        match event {
            Event::Apply(pod) | Event::InitApply(pod) => {
                let name = pod.metadata.name.clone().unwrap_or_default();
                let uid = pod.metadata.uid.clone().unwrap_or_default();
                self.uids.entry(name.clone()).or_default().insert(uid.clone());
                self.there.insert(name, (uid, is_ready(&pod)));
            }
            Event::Delete(pod) => {
                self.there.remove(pod.metadata.name.as_deref().unwrap_or_default());
            }
            // The watch is restarting, and the list that follows contains every existing pod.
            Event::Init => self.there.clear(),
            Event::InitDone => {}
        }
        self.missing_max = self.missing_max.max(self.uids.len() - self.ready().len());
    }
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_deref());
    let mut conditions = conditions.unwrap_or_default().iter();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, uid: &str, ready: &str) -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": name, "uid": uid},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }))
        .expect("a pod")
    }

    #[test]
    fn recreated_pod_has_two_uids_and_was_missing_once() {
        let mut pods = Pods::default();
        pods.take(Event::Apply(pod("a", "1", "True")));
        pods.take(Event::Apply(pod("b", "1", "True")));
        pods.forget();
        pods.take(Event::Delete(pod("a", "1", "True")));
        pods.take(Event::Apply(pod("a", "2", "False")));
        pods.take(Event::Apply(pod("a", "2", "True")));
        let uids = |name: &str| pods.uids[name].len();
        assert_eq!((uids("a"), uids("b"), pods.missing_max), (2, 1, 1));
        assert_eq!(pods.ready(), BTreeSet::from(["a", "b"]));
    }
}
