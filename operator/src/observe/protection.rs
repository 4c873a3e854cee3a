//! Checks whether the admission policies that enforce `spec.deletionProtection` exist.

use k8s_openapi::api::admissionregistration::v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use kube::{Api, Client};

use super::{Error, Result};

/// The names of the policies. Their bindings have the same names.
const POLICIES: [&str; 2] = ["protect-clusters.flin.io", "protect-namespaces.flin.io"];

/// What the operator knows about the policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// All policies and bindings exist.
    Enforced,
    /// The policy or binding with this name does not exist.
    Missing(&'static str),
    /// The operator lacks permission to read the policies.
    Unknown,
}

pub(super) async fn read(client: &Client) -> Result<Protection> {
    let policies = Api::<ValidatingAdmissionPolicy>::all(client.clone());
    let bindings = Api::<ValidatingAdmissionPolicyBinding>::all(client.clone());
    for name in POLICIES {
        match futures::try_join!(policies.get_metadata_opt(name), bindings.get_metadata_opt(name)) {
            Ok((Some(_), Some(_))) => {}
            Ok(_) => return Ok(Protection::Missing(name)),
            Err(kube::Error::Api(status)) if status.is_forbidden() => {
                return Ok(Protection::Unknown);
            }
            Err(source) => return Err(Error::new::<ValidatingAdmissionPolicy>(name, source)),
        }
    }
    Ok(Protection::Enforced)
}
