//! The volumes with passwords and certificates. Every pod has them, so that TLS is switched on
//! without a restart. Nodes find the files by their default paths, and those of 0.1.0 ignore them.

use flin_crds::names;
use flin_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE};
use k8s_openapi::api::core::v1::{ProjectedVolumeSource, Volume, VolumeProjection};

use crate::secrets::projection;
use crate::validate::ValidatedCluster;

pub(super) const VOLUME_SECRETS: &str = "secrets";
pub(super) const VOLUME_TLS: &str = "tls";
/// Readable for the node's group only.
const FILE_MODE: i32 = 0o440;

pub(super) fn passwords(cluster: &ValidatedCluster) -> Volume {
    let of_user = [names::SECRET_CLIENT_PASSWORD, names::SECRET_PEER_SECRET];
    let internal = [names::SECRET_OPERATOR_PASSWORD, names::SECRET_METRICS_PASSWORD];
    let sources = vec![
        projection(cluster.passwords.secret_name(), &of_user, false),
        projection(&names::internal_secret(&cluster.name), &internal, true),
    ];
    volume(VOLUME_SECRETS, sources)
}

/// Without these files a node has no TLS, so a pod that requires it does not start without them.
pub(super) fn tls(cluster: &ValidatedCluster, is_required: bool) -> Volume {
    let files = [CERTIFICATE_FILE, KEY_FILE, CA_FILE, MODE_FILE];
    volume(
        VOLUME_TLS,
        vec![projection(&names::internal_secret(&cluster.name), &files, !is_required)],
    )
}

fn volume(name: &str, sources: Vec<VolumeProjection>) -> Volume {
    let projected = ProjectedVolumeSource {
        default_mode: Some(FILE_MODE),
        sources: Some(sources),
        ..Default::default()
    };
    Volume { name: name.to_owned(), projected: Some(projected), ..Volume::default() }
}
