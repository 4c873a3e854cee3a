//! A node's TLS configuration, which tracks the files in a directory.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use tokio::sync::watch;

use crate::{
    CERTIFICATE_FILE, Certificates, Configuration, Error, KEY_FILE, MODE_FILE, Mode, Pem,
    PublicCertificate, PublicSettings,
};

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
    public_settings: OnceLock<PublicSettings>,
    public: ArcSwapOption<PublicCertificate>,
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
                "does not exist; write off, optional, internal or required into it",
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

    /// Loads the public certificate.
    ///
    /// # Errors
    /// Fails if a file is missing or not usable.
    ///
    /// # Panics
    /// Panics if it is called twice.
    pub fn with_public(self, settings: PublicSettings) -> Result<NodeTls, Error> {
        self.0.public_settings.set(settings).expect("a node has only one public certificate");
        self.reload_public()?;
        Ok(self)
    }

    /// Reads the public certificate again and returns whether it changed. This is separate from
    /// [`NodeTls::reload`], so that a problem with one certificate never delays the renewal of the
    /// other.
    ///
    /// # Errors
    /// Fails if a file is missing or not usable. The certificate is left unchanged in that case.
    pub fn reload_public(&self) -> Result<bool, Error> {
        let Some(settings) = self.0.public_settings.get() else { return Ok(false) };
        let old = self.public();
        let new = settings.read(old.as_ref())?;
        if new.as_ref().map(Arc::as_ptr) == old.as_ref().map(Arc::as_ptr) {
            return Ok(false);
        }

        // Never replace a valid certificate with one that is not currently valid.
        if let (Some(old), Some(new)) = (&old, &new)
            && old.check_validity().is_ok()
        {
            new.check_validity()?;
        }
        self.0.public.store(new);
        Ok(true)
    }

    /// Returns the current public certificate, if there is one.
    pub fn public(&self) -> Option<Arc<PublicCertificate>> {
        self.0.public.load_full()
    }

    /// Returns the public certificate if it is meant for a client that sent `server_name` and
    /// connected to the address `local`.
    pub(crate) fn public_for(
        &self,
        server_name: Option<&str>,
        local: IpAddr,
    ) -> Option<Arc<PublicCertificate>> {
        let settings = self.0.public_settings.get()?;
        self.public().filter(|public| settings.selects(public, server_name, local))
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
