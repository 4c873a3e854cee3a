//! The TLS configuration of a node, which follows the files of a directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::{CERTIFICATE_FILE, Certificates, Configuration, Error, KEY_FILE, MODE_FILE, Mode, Pem};

/// The TLS configuration of a node. Clones share it. The default is off for ever.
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
    /// Reads a directory. Without the file [`MODE_FILE`], TLS is required.
    ///
    /// # Errors
    /// A file is missing or cannot be used.
    pub fn load(directory: &Path) -> Result<NodeTls, Error> {
        let tls = NodeTls::off(directory);
        tls.update(directory, Mode::read(directory)?.unwrap_or(Mode::Required))?;
        Ok(tls)
    }

    /// As [`NodeTls::load`], but TLS is off until files appear if the directory is empty or
    /// missing.
    ///
    /// # Errors
    /// Some files are there, and one is missing or cannot be used.
    pub fn load_if_present(directory: &Path) -> Result<NodeTls, Error> {
        if is_empty(directory) { Ok(NodeTls::off(directory)) } else { NodeTls::load(directory) }
    }

    fn off(directory: &Path) -> NodeTls {
        NodeTls(Arc::new(Shared { directory: Some(directory.to_owned()), ..Shared::default() }))
    }

    /// Reads the directory again, and returns whether something changed. Only the file
    /// [`MODE_FILE`] changes the mode: files that vanish must not open a node, and files that
    /// appear one by one must not close it.
    ///
    /// # Errors
    /// A file is missing or cannot be used; the configuration stays as it is.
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

    /// The configuration in effect.
    pub fn current(&self) -> Arc<Configuration> {
        self.0.current.load_full()
    }

    /// The mode in effect. It takes no lock.
    pub fn mode(&self) -> Mode {
        self.0.current.load().mode
    }

    /// The mode in effect, again after each change of the configuration.
    pub fn modes(&self) -> watch::Receiver<Mode> {
        self.0.modes.subscribe()
    }
}

/// A directory that cannot be read does not count as empty.
fn is_empty(directory: &Path) -> bool {
    let is_missing = |name| matches!(directory.join(name).try_exists(), Ok(false));
    [CERTIFICATE_FILE, KEY_FILE, MODE_FILE].into_iter().all(is_missing)
}
