//! Stops a pass from writing once its resource is being deleted.
//!
//! With `--cascade=orphan`, the garbage collector removes the owner references from a resource's
//! objects. A pass that started earlier would put them back, and Kubernetes would then delete the
//! objects that the user wanted to keep, including the volumes. The built-in Kubernetes controllers
//! reread the owner before adopting an object for the same reason.

use http::{Method, Request};
use kube::client::Body;
use kube::{Api, Client, ResourceExt};

use crate::requests::{Namespaced, kind_of};

/// Returns a client for a pass over `resource`. The client rereads `resource` before each write to
/// another kind of object, and fails the write if the resource has been deleted or replaced.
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
                if found.is_none_or(|current| {
                    current.uid != uid || current.deletion_timestamp.is_some()
                }) {
                    let words = format!("{} {name} was deleted during the pass", kind_of::<K>());
                    return Err(kube::Error::Service(words.into()));
                }
            }
            client.send(request).await
        }
    };
    Client::new(tower::service_fn(send), namespace)
}
