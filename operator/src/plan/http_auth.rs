//! Decides whether the HTTP port asks for credentials.

use flin_crds::{TlsMode, names};

use crate::observe::Observed;
use crate::pod_config::HTTP_AUTH_SETTING;
use crate::validate::ValidatedCluster;

/// As the spec says. Otherwise an existing cluster stays as it is, and a new one asks for
/// credentials if they do not travel in clear text.
pub(super) fn plan(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let file =
        observed.config.as_ref().and_then(|config| config.data.as_ref()?.get(names::CONFIG_FILE));
    let current = file.map(|file| file.contains(HTTP_AUTH_SETTING));
    cluster.metrics_authentication.or(current).unwrap_or(cluster.tls.mode != TlsMode::Off)
}
