//! The mark by which a cluster knows that a FlinUser manages a user. Clusters store it: keep its
//! form.

use flin_crds::FlinUser;
use flin_proto::admin::User;
use kube::ResourceExt;

pub(super) fn of(user: &FlinUser) -> String {
    format!("FlinUser {}/{}", user.namespace().unwrap_or_default(), user.name_any())
}

/// Whether a FlinUser has created `user`. It may have been in another namespace, if the data was
/// restored from there.
pub(super) fn is_operator(user: &User) -> bool {
    let resource = user.managed_by.strip_prefix("FlinUser ").and_then(|it| it.split_once('/'));
    resource.is_some_and(|(_, name)| name == user.name)
}
