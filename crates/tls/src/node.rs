//! A node's TLS configuration, which tracks the files in a directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::{CERTIFICATE_FILE, Certificates, Configuration, Error, KEY_FILE, MODE_FILE, Mode, Pem};

/// A node's TLS configuration, which is shared between clones. In the default value, TLS is
/// permanently off.
#[derive(Clone, derive_more::Debug, Default)]
#[debug("NodeTls({})", self.mode())]
pub struct NodeTls(Arc<Shared>);

#[derive(Default)]
struct Shared {
    directory: Option<PathBuf>,
    current: ArcSwap<Configuration>,
    modes: watch::Sender<Mode>,
}

impl NodeTls {
    /// Loads the configuration from a directory. If there is no [`MODE_FILE`], TLS is required.
    ///
    /// # Errors
    /// Fails if a file is missing or not usable.
    pub fn load(directory: &Path) -> Result<NodeTls, Error> {
        let tls = NodeTls::off(directory);
        tls.update(directory, Mode::read(directory)?.unwrap_or(Mode::Required))?;
        Ok(tls)
    }

    /// Works like [`NodeTls::load`], except that if the directory is empty or missing, TLS stays
    /// off until the files appear.
    ///
    /// # Errors
    /// Fails if some of the files exist but one is missing or not usable.
    pub fn load_if_present(directory: &Path) -> Result<NodeTls, Error> {
        if is_empty(directory) { Ok(NodeTls::off(directory)) } else { NodeTls::load(directory) }
    }

    fn off(directory: &Path) -> NodeTls {
        NodeTls(Arc::new(Shared { directory: Some(directory.to_owned()), ..Shared::default() }))
    }

    /// Reads the directory again and returns whether anything changed. Only the [`MODE_FILE`] can
    /// change the mode. Otherwise, files that disappear could open a node to plain connections, and
    /// files that appear one at a time could lock clients out.
    ///
    /// # Errors
    /// Fails if a file is missing or not usable. The configuration is left unchanged in that case.
    pub fn reload(&self) -> Result<bool, Error> {
        let Some(directory) = &self.0.directory else { return Ok(false) };
        match (Mode::read(directory)?, self.mode()) {
            (Some(mode), _) | (None, mode @ Mode::Required) => self.update(directory, mode),
            (None, Mode::Off) if is_empty(directory) => Ok(false),
            (None, _) => Err(Error::invalid(
                directory.join(MODE_FILE).display(),
                "does not exist; write off, optional or required into it",
            )),
        }
    }

    fn update(&self, directory: &Path, mode: Mode) -> Result<bool, Error> {
        let pem = (mode != Mode::Off).then(|| Pem::read(directory)).transpose()?;
        let current = self.current();
        let before = current.certificates.as_ref();
        if mode == current.mode && pem.as_ref() == before.map(|before| &before.pem) {
            return Ok(false);
        }

        // Never replace a valid certificate with one that is not currently valid.
        let certificates = pem.map(Certificates::new).transpose()?;
        let replaced = before.zip(certificates.as_ref());
        if replaced.is_some_and(|(old, new)| old.is_valid() && !new.is_valid()) {
            let problem = "has expired or is not valid yet; renew it, or correct the clock";
            return Err(Error::invalid(CERTIFICATE_FILE, problem));
        }

        self.0.current.store(Arc::new(Configuration { mode, certificates }));
        self.0.modes.send_replace(mode);
        Ok(true)
    }

    /// Returns the current configuration.
    pub fn current(&self) -> Arc<Configuration> {
        self.0.current.load_full()
    }

    /// Returns the current mode, without taking a lock.
    pub fn mode(&self) -> Mode {
        self.0.current.load().mode
    }

    /// Returns a receiver for the current mode, which is notified on every configuration change.
    pub fn modes(&self) -> watch::Receiver<Mode> {
        self.0.modes.subscribe()
    }
}

/// Returns whether the directory has no certificate, key or mode file. An unreadable directory does
/// not count as empty.
fn is_empty(directory: &Path) -> bool {
    let is_missing = |name| matches!(directory.join(name).try_exists(), Ok(false));
    [CERTIFICATE_FILE, KEY_FILE, MODE_FILE].into_iter().all(is_missing)
}
