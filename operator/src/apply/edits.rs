//! Individual writes to objects that the operator does not apply as a whole. Each write targets the
//! object that was observed, never a newer object with the same name.

use kube::Api;
use kube::api::{DeleteParams, Patch, Preconditions};
use kube::core::ObjectMeta;
use serde_json::{Value, json};
use tracing::info;

use super::{Applier, Error, Result};
use crate::requests::{Namespaced, kind_of, namespaced_api, patch_params, post_params};

impl Applier<'_> {
    /// Creates an object unless it already exists.
    pub(crate) async fn create_missing<K: Namespaced>(&self, object: &K) -> Result<()> {
        let (api, name) = self.locate::<K>(object.meta());
        let result = api.create(&post_params(), object).await;
        self.handle_write_result::<K>("create", name, result.map(drop))
    }

    /// Applies a JSON merge patch to the observed object.
    pub(crate) async fn patch_observed<K: Namespaced>(
        &self,
        object: &ObjectMeta,
        mut patch: Value,
    ) -> Result<()> {
        let (api, name) = self.locate::<K>(object);
        patch["metadata"]["uid"] = json!(object.uid);
        let result = api.patch(&name, &patch_params(), &Patch::Merge(patch)).await;
        self.handle_write_result::<K>("patch", name, result.map(drop))
    }

    /// Deletes the observed object, unless it is already being deleted.
    pub(crate) async fn delete_observed<K: Namespaced>(&self, object: &ObjectMeta) -> Result<()> {
        if object.deletion_timestamp.is_some() {
            return Ok(());
        }
        let (api, name) = self.locate::<K>(object);
        let same = Preconditions { uid: object.uid.clone(), resource_version: None };
        let result = api.delete(&name, &DeleteParams::background().preconditions(same)).await;
        self.handle_write_result::<K>("delete", name, result.map(drop))
    }

    pub(super) fn locate<K: Namespaced>(&self, object: &ObjectMeta) -> (Api<K>, String) {
        (namespaced_api(self.client, object), object.name.clone().unwrap_or_default())
    }

    /// Counts and logs a successful write. Losing a race with another writer is not an error,
    /// because the next pass sees the result.
    fn handle_write_result<K: Namespaced>(
        &self,
        verb: &str,
        name: String,
        result: kube::Result<()>,
    ) -> Result<()> {
        let kind = kind_of::<K>();
        match result {
            Ok(()) => {
                self.metrics.count_write(kind);
                info!(kind, %name, verb, "written");
            }
            Err(kube::Error::Api(status))
                if status.is_not_found() || status.is_conflict() || status.is_already_exists() => {}
            // The patch reached a newer object with the same name.
            Err(kube::Error::Api(status))
                if status.is_invalid() && status.message.contains("metadata.uid") => {}
            Err(source) => return Err(Error::write::<K>(name, source)),
        }
        Ok(())
    }
}
