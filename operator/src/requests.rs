//! Helpers shared by all requests to the API server.

use std::fmt::Debug;

use flin_crds::names::OPERATOR;
use kube::api::{PatchParams, PostParams};
use kube::core::{NamespaceResourceScope, ObjectMeta};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A namespaced Kubernetes object.
pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Serialize
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Serialize
{
}

/// Returns the name of the kind `K`, for use in metrics and messages.
pub(crate) fn kind_of<K: Resource<DynamicType = ()>>() -> &'static str {
    match K::kind(&()) {
        std::borrow::Cow::Borrowed(kind) => kind,
        std::borrow::Cow::Owned(_) => "object",
    }
}

/// Returns an object's namespace.
pub(crate) fn namespace_of(object: &impl Resource) -> &str {
    object.meta().namespace.as_deref().unwrap_or_default()
}

/// Returns the API for objects in the same namespace as `object`.
pub(crate) fn namespaced_api<K: Namespaced>(client: &Client, object: &ObjectMeta) -> Api<K> {
    Api::namespaced(client.clone(), object.namespace.as_deref().unwrap_or_default())
}

pub(crate) fn is_owned_by(object: &impl Resource, owner: &impl Resource) -> bool {
    object.owner_references().iter().any(|found| Some(&found.uid) == owner.meta().uid.as_ref())
}

/// Returns the API server's message if the object was invalid or was rejected during admission.
/// Webhook errors are recognized by their text, because they can have any status code, including
/// when the webhook is down.
pub(crate) fn refusal(error: &kube::Error) -> Option<String> {
    let kube::Error::Api(status) = error else { return None };
    let is_refused =
        status.is_invalid() || status.is_forbidden() || status.message.contains(" webhook ");
    is_refused.then(|| status.message.clone())
}

/// Returns whether a message quotes a [`refusal`] that ends on its own, because admission could not
/// reach a webhook or has not computed a new quota's usage yet.
pub(crate) fn is_temporary_refusal(message: &str) -> bool {
    ["failed calling webhook", "status unknown for quota"].iter().any(|text| message.contains(text))
}

/// Returns the parameters for the operator's create and update requests.
pub(crate) fn post_params() -> PostParams {
    PostParams { field_manager: Some(OPERATOR.to_owned()), dry_run: false }
}

/// Returns the parameters for the operator's merge patches.
pub(crate) fn patch_params() -> PatchParams {
    PatchParams { field_manager: Some(OPERATOR.to_owned()), ..PatchParams::default() }
}
