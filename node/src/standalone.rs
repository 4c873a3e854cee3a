//! `flin-node standalone`, which runs a cluster of one node that needs no files and no forming.
//!
//! The node does the operator's work itself. It writes its own bootstrap file, and declares the
//! cluster formed. The data directory contains that file, and an ordinary node's directory:
//!
//! ```text
//! standalone.json
//! node/
//! ```

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::CLUSTER_STATE_FILE;
use flin_engine::disk::write_durably;
use flin_meta::{Genesis, GenesisMember};
use flin_storage::ids::NodeId;
use tracing::warn;

use crate::api::grpc::admin::{AdminError, AdminResult, Administration as _};
use crate::bootstrap::{self, PARTITIONS_DEFAULT, Phase};
use crate::peer::administration::AdminHandler;
use crate::settings::{Given, Secret, SecretError, Settings, SettingsError, Source};

const NODE_NAME: &str = "flin";
const BOOTSTRAP_FILE: &str = "standalone.json";
const NODE_DIR: &str = "node";
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The settings that only a member of a larger cluster has.
pub(crate) const MEMBER_SETTINGS: [&str; 3] = ["node_name", "bootstrap_file", "join_address"];

/// The settings for which `flin-node server` has other defaults.
const DEFAULTS: [(&str, &str); 4] = [
    ("node_name", NODE_NAME),
    ("peer_address", "127.0.0.1:6383"),
    // No other node has to learn a new password, or can take over the leaderships.
    ("secret_grace_ms", "0"),
    ("shutdown_grace_ms", "0"),
];

/// The reason that a standalone node cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StandaloneError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(
        "set FLIN_PASSWORD to the password for clients, or set FLIN_ALLOW_NO_AUTH=true to give \
         everyone who can reach this node full access"
    )]
    NoPassword,
    #[error(transparent)]
    InvalidPassword(#[from] SecretError),
    #[error("FLIN_PASSWORD and client_password_file are both set; set only one of them")]
    TwoPasswords,
    #[error("{0}, which only a member of a cluster has; start that with `flin-node server`")]
    ClusterMember(String),
    #[error("another node is running in {0}; stop it, or choose another data directory")]
    InUse(PathBuf),
    #[error("cannot use the data directory {path}; give this user a directory that it may write")]
    Directory { path: PathBuf, source: io::Error },
}

/// Loads the settings, and creates the cluster's bootstrap file if it does not exist yet. Also
/// returns the lock on the data directory.
pub(crate) fn prepare(
    given: Given,
    password: Option<String>,
) -> Result<(Settings, File), StandaloneError> {
    let mut settings = load_settings(given, password)?;
    let root = settings.data_dir.clone();
    let unusable = |source| StandaloneError::Directory { path: root.clone(), source };

    // An empty cluster must not take the place of a member that was started without its command.
    for path in [settings.bootstrap_file.clone(), root.join(CLUSTER_STATE_FILE)] {
        if path.exists() {
            return Err(StandaloneError::ClusterMember(format!("{} exists", path.display())));
        }
    }

    fs::create_dir_all(&root).map_err(unusable)?;
    let lock = File::open(&root).map_err(unusable)?;
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => return Err(StandaloneError::InUse(root)),
        locked => locked.map_err(|error| unusable(error.into()))?,
    }

    settings.data_dir = root.join(NODE_DIR);
    settings.bootstrap_file = root.join(BOOTSTRAP_FILE);
    if !settings.bootstrap_file.exists() && !settings.data_dir.exists() {
        write_bootstrap(&root, &new_genesis(&settings), Phase::Forming).map_err(unusable)?;
    }
    Ok((settings, lock))
}

fn load_settings(mut given: Given, password: Option<String>) -> Result<Settings, StandaloneError> {
    for key in MEMBER_SETTINGS {
        if given.source(key) != Source::Default {
            return Err(StandaloneError::ClusterMember(format!("{key} is set")));
        }
    }
    for (key, value) in DEFAULTS {
        given.set_default(key, value);
    }

    let mut settings = Settings::load_as(&given, true)?;
    let allows_no_auth = settings.allow_no_auth;
    let secrets = &mut settings.secrets;
    match (password.filter(|password| !password.is_empty()), &secrets.client_password) {
        (Some(_), Some(_)) => return Err(StandaloneError::TwoPasswords),
        (Some(password), None) => {
            let password = Secret::from_variable("FLIN_PASSWORD", password.as_bytes())?;
            secrets.client_password = Some(password);
        }
        (None, None) if !allows_no_auth => return Err(StandaloneError::NoPassword),
        (None, _) => {}
    }
    secrets
        .peer_secret
        .get_or_insert_with(|| Secret::new(format!("{:032x}", rand::random::<u128>())));
    Ok(settings)
}

fn new_genesis(settings: &Settings) -> Genesis {
    let member = GenesisMember {
        name: NODE_NAME.to_owned(),
        node_id: NodeId(1),
        peer_address: format!("127.0.0.1:{}", settings.peer_address.port()),
        client_address: format!("127.0.0.1:{}", settings.cluster_resp_address.port()),
        zone: String::new(),
    };
    Genesis {
        cluster_id: bootstrap::new_cluster_id(),
        partitions: PARTITIONS_DEFAULT,
        replication_factor: 1,
        members: vec![member],
    }
}

/// Declares the cluster formed as soon as it has leaders, and records that in `bootstrap_file`.
///
/// # Errors
/// Fails if the cluster can never form.
pub(crate) async fn form(admin: Arc<AdminHandler>, bootstrap_file: PathBuf) -> AdminResult<()> {
    loop {
        match admin.confirm_formed(admin.genesis.cluster_id).await {
            Ok(()) => break,
            Err(AdminError::TryLater(_)) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(refusal @ AdminError::Refused(_)) => return Err(refusal),
        }
    }

    let written = tokio::task::spawn_blocking(move || {
        let root = bootstrap_file.parent().expect("the file is in the data directory");
        write_bootstrap(root, &admin.genesis, Phase::Formed)
    });
    if let Ok(Err(error)) = written.await {
        warn!(%error, "cannot record that the cluster has formed; the next start tries again");
    }
    Ok(())
}

fn write_bootstrap(root: &Path, genesis: &Genesis, phase: Phase) -> io::Result<()> {
    write_durably(root, BOOTSTRAP_FILE, bootstrap::to_json(genesis, phase).as_bytes())
}
