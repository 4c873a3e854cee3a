//! Keeps clients away from a new cluster until it has its first data.

use crate::desired::DesiredObjects;
use crate::object_parts::string_map;
use crate::observe::Observed;

const LABEL: &str = "app.kubernetes.io/component";

/// Why the Services for clients lead to no node: a value of [`LABEL`] that they select, and no pod
/// has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closure(&'static str);

impl Closure {
    pub(crate) const UNTIL_RESTORED: Self = Self("none-until-restored");
    /// From then on the nodes of a standby refuse clients themselves, and say why.
    pub(crate) const UNTIL_LOADED: Self = Self("none-until-loaded");

    pub(crate) fn apply(self, objects: &mut DesiredObjects) {
        let optional = objects.external_services.values_mut().chain(&mut objects.leader_service);
        for service in optional.chain([&mut objects.client_service]) {
            let selector = service.spec.get_or_insert_default().selector.get_or_insert_default();
            selector.extend(string_map([(LABEL, self.0)]));
        }
    }

    pub(super) fn is_observed(self, observed: &Observed) -> bool {
        let selector =
            observed.client_service.as_ref().and_then(|one| one.spec.as_ref()?.selector.as_ref());
        selector.and_then(|selector| selector.get(LABEL)).is_some_and(|value| value == self.0)
    }
}
