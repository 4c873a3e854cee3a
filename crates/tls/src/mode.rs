//! The TLS mode, which determines whether a node uses TLS.

use std::path::Path;
use std::str::FromStr;

use strum::{Display, IntoStaticStr};

use crate::{Error, MODE_FILE, files};

/// Whether a node uses TLS. Nodes in adjacent modes can communicate with each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Display, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Mode {
    /// Only plain connections are accepted.
    #[default]
    Off,
    /// Both plain and TLS connections are accepted, and nodes prefer TLS.
    Optional,
    /// Nodes use only TLS with each other, while clients may connect with or without it.
    Internal,
    /// Only TLS connections are accepted, except for health checks over HTTP.
    Required,
}

impl Mode {
    /// All modes, in order.
    pub const ALL: [Mode; 4] = [Mode::Off, Mode::Optional, Mode::Internal, Mode::Required];

    /// Reads the mode from the [`MODE_FILE`] in `directory`. Returns `None` if the file does not
    /// exist.
    ///
    /// # Errors
    /// Fails if the file cannot be read or does not contain a valid mode.
    pub fn read(directory: &Path) -> Result<Option<Mode>, Error> {
        files::read(&directory.join(MODE_FILE))?.map(|text| text.parse()).transpose()
    }

    /// Returns whether connections between nodes must use TLS, in both directions.
    pub fn requires_peer_tls(self) -> bool {
        matches!(self, Mode::Internal | Mode::Required)
    }

    /// Returns the mode's name in lower case.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl FromStr for Mode {
    type Err = Error;

    fn from_str(text: &str) -> Result<Mode, Error> {
        let mode = Mode::ALL.into_iter().find(|mode| text.trim().eq_ignore_ascii_case(mode.name()));
        mode.ok_or_else(|| Error::invalid(MODE_FILE, "must be off, optional, internal or required"))
    }
}
