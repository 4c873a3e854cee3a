//! Keeps clients away from a new cluster until its initial data has been loaded.

use crate::desired::DesiredObjects;
use crate::object_parts::string_map;
use crate::observe::Observed;

const LABEL: &str = "app.kubernetes.io/component";

/// The reason why the client Services are closed to clients. It is represented as a value of
/// [`LABEL`] that no pod has, so a Service that selects this value matches no node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientBlock(&'static str);

impl ClientBlock {
    pub(crate) const UNTIL_RESTORED: Self = Self("none-until-restored");
    /// Blocks clients while a standby is loading. Once a standby is loaded, its nodes reject
    /// clients themselves and explain why.
    pub(crate) const UNTIL_LOADED: Self = Self("none-until-loaded");

    pub(crate) fn apply(self, objects: &mut DesiredObjects) {
        let optional = objects.external_services.values_mut().chain(&mut objects.leader_service);
        for service in optional.chain([&mut objects.client_service]) {
            let selector = service.spec.get_or_insert_default().selector.get_or_insert_default();
            selector.extend(string_map([(LABEL, self.0)]));
        }
    }

    pub(super) fn is_observed(self, observed: &Observed) -> bool {
        let selector = observed
            .client_service
            .as_ref()
            .and_then(|service| service.spec.as_ref()?.selector.as_ref());
        selector.and_then(|selector| selector.get(LABEL)).is_some_and(|value| value == self.0)
    }
}
