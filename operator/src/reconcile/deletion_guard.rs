//! Keeps a pass from writing once its resource is being deleted.
//!
//! With `--cascade=orphan` the garbage collector removes the owner references from the objects of a
//! resource. A pass that began earlier would put them back, and Kubernetes would then delete what
//! the user wanted to keep, volumes included. The controllers of Kubernetes read the owner again
//! before they adopt an object, for the same reason.

use http::{Method, Request};
use kube::client::Body;
use kube::{Api, Client, ResourceExt};

use crate::requests::{Namespaced, kind_of};

/// A client for a pass over `resource`. It reads that again before each write to another kind of
/// object, and fails the write unless the same resource is still there.
pub(crate) fn guarded_client<K: Namespaced + 'static>(client: &Client, resource: &K) -> Client {
    let namespace = resource.namespace().unwrap_or_default();
    let name = resource.name_any();
    let uid = resource.uid();
    let own_kind = K::url_path(&(), Some(&namespace));
    let resources = Api::<K>::namespaced(client.clone(), &namespace);
    let client = client.clone();

    let send = move |request: Request<Body>| {
        let is_guarded =
            request.method() != Method::GET && !request.uri().path().starts_with(&own_kind);
        let client = client.clone();
        let resources = resources.clone();
        let name = name.clone();
        let uid = uid.clone();
        async move {
            if is_guarded {
                let found = resources.get_metadata_opt(&name).await?.map(|found| found.metadata);
                if found.is_none_or(|it| it.uid != uid || it.deletion_timestamp.is_some()) {
                    let words = format!("{} {name} was deleted during the pass", kind_of::<K>());
                    return Err(kube::Error::Service(words.into()));
                }
            }
            client.send(request).await
        }
    };
    Client::new(tower::service_fn(send), namespace)
}
