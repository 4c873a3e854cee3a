//! What all requests to the API server have in common.

use std::fmt::Debug;

use flin_crds::names::OPERATOR;
use kube::api::{PatchParams, PostParams};
use kube::core::{NamespaceResourceScope, ObjectMeta};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An object in a namespace.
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

/// The kind of an object, for metrics and messages.
pub(crate) fn kind_of<K: Resource<DynamicType = ()>>() -> &'static str {
    match K::kind(&()) {
        std::borrow::Cow::Borrowed(kind) => kind,
        std::borrow::Cow::Owned(_) => "object",
    }
}

/// The namespace of an object.
pub(crate) fn namespace_of(object: &impl Resource) -> &str {
    object.meta().namespace.as_deref().unwrap_or_default()
}

/// The API for objects in the namespace of `object`.
pub(crate) fn api_of<K: Namespaced>(client: &Client, object: &ObjectMeta) -> Api<K> {
    Api::namespaced(client.clone(), object.namespace.as_deref().unwrap_or_default())
}

pub(crate) fn is_owned_by(object: &impl Resource, owner: &impl Resource) -> bool {
    object.owner_references().iter().any(|found| Some(&found.uid) == owner.meta().uid.as_ref())
}

/// The words of the API server if it found an object invalid, or admission did not let it pass. A
/// webhook may answer with any code, also if it is down.
pub(crate) fn refusal(error: &kube::Error) -> Option<String> {
    let kube::Error::Api(status) = error else { return None };
    let is_refused =
        status.is_invalid() || status.is_forbidden() || status.message.contains(" webhook ");
    is_refused.then(|| status.message.clone())
}

/// The parameters of a creation or an update by the operator.
pub(crate) fn post_params() -> PostParams {
    PostParams { field_manager: Some(OPERATOR.to_owned()), dry_run: false }
}

/// The parameters of a merge patch by the operator.
pub(crate) fn patch_params() -> PatchParams {
    PatchParams { field_manager: Some(OPERATOR.to_owned()), ..PatchParams::default() }
}
