//! Reloads the files that may change while a node runs: certificates, the TLS mode and secrets.
//!
//! The files are polled because Kubernetes replaces them by switching a symbolic link.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use flin_engine::data_dir::ROTATIONS_FILE;
use flin_engine::disk::{if_exists, replace_file_with_mode, sync_dir};
use flin_tls::Mode;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::NodeContext;
use crate::api::listener::TlsMetrics;
use crate::settings::{Rotation, Settings};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The digests of the valid values of each secret. They are persisted because a node that restarts
/// during a rotation finds only the new value in the secret's file, while other nodes and clients
/// may still use the old value.
type Rotations = BTreeMap<String, Rotation>;

/// Starts watching the files. The caller must send `true` once the data directory has an identity,
/// because nothing may be stored in it before then.
pub(super) fn start(context: &NodeContext) -> watch::Sender<bool> {
    let NodeContext { settings, metrics, tasks, stop, .. } = context;
    let (sender, has_identity) = watch::channel(false);
    let reloader = Reloader::new(settings.clone(), metrics.tls.clone(), has_identity);
    tasks.spawn(reloader.run(stop.clone()));
    sender
}

struct Reloader {
    settings: Settings,
    metrics: TlsMetrics,
    has_identity: watch::Receiver<bool>,
    stored: Rotations,
    /// The last problem logged for each kind of file.
    problems: BTreeMap<&'static str, Option<String>>,
}

impl Reloader {
    /// Creates a reloader, resuming the rotations that were in progress when the node stopped.
    fn new(settings: Settings, metrics: TlsMetrics, has_identity: watch::Receiver<bool>) -> Self {
        let stored = load(&settings.data_dir.join(ROTATIONS_FILE)).unwrap_or_else(|error| {
            warn!(%error, file = ROTATIONS_FILE, "cannot load the secret rotations; only the \
                current secrets are valid");
            Rotations::new()
        });
        for (key, secret) in settings.secrets.all() {
            if let Some(rotation) = stored.get(key) {
                secret.resume(rotation.clone(), now_ms(), settings.secret_grace_ms);
            }
        }

        let problems = BTreeMap::new();
        let reloader = Reloader { settings, metrics, has_identity, stored, problems };
        reloader.publish_tls();
        reloader
    }

    /// Polls until `stop` is cancelled.
    async fn run(mut self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let Ok(reloader) = spawn_blocking(|| self.poll()).await else { return };
            self = reloader;
            tokio::select! {
                () = stop.cancelled() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                Ok(()) = self.has_identity.changed() => {}
            }
        }
    }

    fn poll(mut self) -> Reloader {
        let tls = self.reload_tls();
        let public = self.reload_public_certificate();
        let secrets = self.reload_secrets();
        self.report("tls", tls.err());
        self.report("public_certificate", public.err());
        self.report("secrets", secrets.err());
        self
    }

    fn reload_tls(&self) -> Result<(), String> {
        if self.settings.tls.reload().map_err(|error| error.to_string())? {
            self.publish_tls();
        }
        match &self.settings.tls.current().certificates {
            Some(own) if !own.is_valid() => Err(flin_tls::Refusal::Expired.to_string()),
            _ => Ok(()),
        }
    }

    fn reload_public_certificate(&self) -> Result<(), String> {
        let tls = &self.settings.tls;
        if tls.reload_public().map_err(|error| error.to_string())? {
            self.publish_tls();
        }
        match tls.public() {
            None => Ok(()),
            Some(_) if tls.mode() == Mode::Off => {
                Err("TLS is off: the public certificate also needs the files in tls_dir".to_owned())
            }
            Some(public) => public.check_validity().map_err(|error| error.to_string()),
        }
    }

    fn publish_tls(&self) {
        let current = self.settings.tls.current();
        let public = self.settings.tls.public();
        self.metrics.set_configuration(&current, public.as_deref());

        let public_names = public.map(|public| public.names.join(","));
        let fingerprint = current.certificates.as_ref().map(|own| own.fingerprint.as_str());
        info!(mode = %current.mode, fingerprint, public_names, "TLS configuration loaded");
    }

    fn reload_secrets(&mut self) -> Result<(), String> {
        let mut rotations = Rotations::new();
        let mut outcome = Ok(());
        let grace_ms = self.settings.secret_grace_ms;
        for (key, secret) in self.settings.secrets.all() {
            match secret.reload(now_ms(), grace_ms) {
                Ok(true) => info!(setting = key, grace_ms, "a secret has changed"),
                Ok(false) => {}
                Err(error) => outcome = Err(format!("{key}: {error}")),
            }
            rotations.insert(key.to_owned(), secret.rotation());
        }

        rotations.retain(|_, rotation| *rotation != Rotation::default());
        if rotations != self.stored && *self.has_identity.borrow() {
            let dir = &self.settings.data_dir;
            let path = dir.join(ROTATIONS_FILE);
            store(dir, &rotations).map_err(|error| format!("write {}: {error}", path.display()))?;
            self.stored = rotations;
        }
        outcome
    }

    fn report(&mut self, files: &'static str, problem: Option<String>) {
        self.metrics.set_reload_failed(files, problem.is_some());
        let before = self.problems.insert(files, problem.clone()).flatten();
        match &problem {
            _ if problem == before => {}
            Some(problem) => {
                warn!(
                    files,
                    problem,
                    "cannot use the changed files; the previous ones stay in \
                    effect"
                )
            }
            None => info!(files, "files can be used again"),
        }
    }
}

fn load(path: &Path) -> io::Result<Rotations> {
    let Some(bytes) = if_exists(fs::read(path))? else { return Ok(Rotations::new()) };
    Ok(serde_json::from_slice(&bytes)?)
}

/// Durably replaces the rotations file in the data directory `dir`. Only the file's owner may read
/// it.
fn store(dir: &Path, rotations: &Rotations) -> io::Result<()> {
    replace_file_with_mode(&dir.join(ROTATIONS_FILE), &serde_json::to_vec(rotations)?, 0o600)?;
    sync_dir(dir)
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn stored_rotations_are_accessible_only_to_the_owner() {
        let dir = tempfile::tempdir().unwrap();
        let rotations = Rotations::from([("password".to_owned(), Rotation::default())]);
        store(dir.path(), &rotations).unwrap();

        let path = dir.path().join(ROTATIONS_FILE);
        assert!(load(&path).unwrap() == rotations);
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
