//! The marker that tells a cluster that a user is managed by a FlinUser. Clusters persist the
//! marker, so its format must not change.

use flin_crds::FlinUser;
use flin_proto::admin::User;
use kube::ResourceExt;

pub(super) fn marker_for(user: &FlinUser) -> String {
    format!("FlinUser {}/{}", user.namespace().unwrap_or_default(), user.name_any())
}

/// Returns whether `user` was created by a FlinUser. That FlinUser may have been in another
/// namespace, if the data was restored from there.
pub(super) fn is_managed_by_operator(user: &User) -> bool {
    let resource = user.managed_by.strip_prefix("FlinUser ").and_then(|rest| rest.split_once('/'));
    resource.is_some_and(|(_, name)| name == user.name)
}
