//! TLS metrics.

use std::time::{SystemTime, UNIX_EPOCH};

use flin_tls::{Configuration, Mode, PublicCertificate, Refusal};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

type Label = (&'static str, &'static str);

/// Metrics for TLS and for the files that a node reloads. Clones share the same metrics.
#[derive(Clone, Default)]
pub(crate) struct TlsMetrics {
    mode: Family<[Label; 1], Gauge>,
    expiry: Family<[Label; 1], Gauge>,
    reload_failed: Family<[Label; 1], Gauge>,
    plain: Family<[Label; 1], Gauge>,
    tls: Family<[Label; 1], Gauge>,
    refusals: Family<[Label; 2], Counter>,
}

impl TlsMetrics {
    pub(crate) fn register(registry: &mut Registry) -> TlsMetrics {
        let metrics = TlsMetrics::default();
        let TlsMetrics { mode, expiry, reload_failed, plain, tls, refusals } = metrics.clone();

        registry.register("tls_mode", "1 for the TLS mode in effect", mode);
        registry.register(
            "tls_certificate_expiry_timestamp_seconds",
            "Expiry time of the TLS certificate",
            expiry,
        );
        registry.register("reload_failed", "1 while changed files cannot be used", reload_failed);
        registry.register("plain_connections", "Open connections without TLS", plain);
        registry.register("tls_connections", "Open connections with TLS", tls);
        registry.register("tls_refusals", "Connections that either side rejected", refusals);

        // Create initial series, because a family without any series is not listed. The node sets
        // the real values before it serves metrics.
        metrics.set_configuration(&Configuration::default(), None);
        metrics.set_expiry("node", UNIX_EPOCH);
        metrics.set_reload_failed("tls", false);
        metrics.port("resp");
        metrics
    }

    /// Updates the metrics to reflect the configuration in effect.
    pub(crate) fn set_configuration(
        &self,
        configuration: &Configuration,
        public: Option<&PublicCertificate>,
    ) {
        for mode in Mode::ALL {
            self.mode
                .get_or_create(&[("mode", mode.name())])
                .set((mode == configuration.mode).into());
        }
        let Some(certificates) = &configuration.certificates else { return self.expiry.clear() };
        self.set_expiry("node", certificates.valid.end);
        self.set_expiry("ca", certificates.ca_expiry);
        match public {
            Some(public) => self.set_expiry("public", public.valid.end),
            None => _ = self.expiry.remove(&[("certificate", "public")]),
        }
    }

    fn set_expiry(&self, certificate: &'static str, time: SystemTime) {
        self.expiry.get_or_create(&[("certificate", certificate)]).set(unix_seconds(time));
    }

    pub(crate) fn set_reload_failed(&self, files: &'static str, has_failed: bool) {
        self.reload_failed.get_or_create(&[("files", files)]).set(has_failed.into());
    }

    pub(crate) fn port(&self, name: &'static str) -> PortMetrics {
        let label = ("port", name);
        let plain = self.plain.get_or_create(&[label]).clone();
        let tls = self.tls.get_or_create(&[label]).clone();
        drop(self.refusals.get_or_create(&[label, ("reason", Refusal::Plain.label())]));
        PortMetrics { plain, tls, label, refusals: self.refusals.clone() }
    }
}

/// The metrics of one port.
pub(crate) struct PortMetrics {
    pub(crate) plain: Gauge,
    pub(super) tls: Gauge,
    label: Label,
    refusals: Family<[Label; 2], Counter>,
}

impl PortMetrics {
    /// Counts a rejection, and returns the total number of rejections for this reason.
    pub(super) fn count(&self, refusal: Refusal) -> u64 {
        self.refusals.get_or_create(&[self.label, ("reason", refusal.label())]).inc() + 1
    }
}

fn unix_seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
}
