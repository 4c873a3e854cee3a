//! Metrics for logins and denials.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The authentication counters, shared by all ports.
#[derive(Clone, Debug, Default)]
pub struct AuthMetrics {
    pub(super) logins: Counter,
    pub(super) dropped_events: Counter,
    refusals: Family<[(&'static str, &'static str); 1], Counter>,
}

impl AuthMetrics {
    /// Registers the counters with `registry`, all starting at zero.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = AuthMetrics::default();
        for reason in ["auth", "command", "key", "channel"] {
            metrics.refusals(reason);
        }
        let AuthMetrics { logins, dropped_events, refusals } = metrics.clone();
        registry.register("auth_logins", "Successful logins", logins);
        registry.register("auth_refusals", "Rejected logins and requests", refusals);
        registry.register("audit_dropped", "Events omitted from the audit log", dropped_events);
        metrics
    }

    pub(super) fn refusals(&self, reason: &'static str) -> Counter {
        self.refusals.get_or_create(&[("reason", reason)]).clone()
    }
}
