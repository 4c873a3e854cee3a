//! The peers that Flin is compared with: three etcd or NATS members in the benchmark's namespace.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use kube::Resource;
use kube::api::PostParams;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_yaml::{Deserializer, Value};

use super::Peer;
use crate::harness::{Poll, TestNamespace, await_condition};

/// The number of members of each peer.
const MEMBERS: i32 = 3;
/// How long the members may take to form a cluster.
const START_TIMEOUT: Duration = Duration::from_secs(120);

impl Peer {
    /// Returns the name of the peer's StatefulSet and Service.
    const fn name(self) -> &'static str {
        match self {
            Peer::Etcd => "etcd",
            Peer::Nats => "nats",
        }
    }

    /// Returns the manifest that deploys the peer, which defines the configuration that Flin is
    /// compared with.
    const fn manifest(self) -> &'static str {
        match self {
            Peer::Etcd => include_str!("../../peers/etcd.yaml"),
            Peer::Nats => include_str!("../../peers/nats.yaml"),
        }
    }

    /// Returns the image that the manifest runs.
    ///
    /// # Errors
    /// Fails if the manifest does not have the expected structure.
    pub(super) fn image(self) -> Result<String> {
        let image = self.objects()?.into_iter().find_map(|object| {
            let containers = &object["spec"]["template"]["spec"]["containers"];
            containers[0]["image"].as_str().map(str::to_owned)
        });
        image.with_context(|| format!("the {} manifest has no image", self.name()))
    }

    /// Starts the members and returns their host names.
    ///
    /// # Errors
    /// Fails if the members do not become ready.
    pub(super) async fn start(self, namespace: &TestNamespace) -> Result<Vec<String>> {
        let name = self.name();
        for object in self.objects()? {
            match object["kind"].as_str() {
                Some("ConfigMap") => create::<ConfigMap>(namespace, object).await?,
                Some("Service") => create::<Service>(namespace, object).await?,
                Some("StatefulSet") => create::<StatefulSet>(namespace, object).await?,
                kind => bail!("the {name} manifest has an object of unsupported kind {kind:?}"),
            }
        }

        let sets = namespace.api::<StatefulSet>();
        await_condition(&format!("the members of {name} are ready"), START_TIMEOUT, async || {
            let status = sets.get(name).await?.status.unwrap_or_default();
            let ready = status.ready_replicas.unwrap_or(0);
            Ok(Poll::when(ready == MEMBERS, format!("{ready} of {MEMBERS} are ready")))
        })
        .await?;
        Ok((0..MEMBERS).map(|member| format!("{name}-{member}.{name}")).collect())
    }

    fn objects(self) -> Result<Vec<Value>> {
        let documents = Deserializer::from_str(self.manifest()).map(Value::deserialize);
        let documents = documents.collect::<Result<_, _>>();
        documents.with_context(|| format!("parse the {} manifest", self.name()))
    }
}

async fn create<K>(namespace: &TestNamespace, object: Value) -> Result<()>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let object: K = serde_yaml::from_value(object)?;
    namespace.api().create(&PostParams::default(), &object).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifests_name_an_image_and_three_members() {
        for (peer, image) in [(Peer::Etcd, "etcd:3."), (Peer::Nats, "nats-server:2.")] {
            assert!(peer.image().expect("an image").starts_with(image));
            let set = peer.objects().expect("objects").pop().expect("a StatefulSet");
            let set: StatefulSet = serde_yaml::from_value(set).expect("a StatefulSet");
            assert_eq!(set.spec.replicas, Some(MEMBERS));
        }
    }
}
