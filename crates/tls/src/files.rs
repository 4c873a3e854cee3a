//! The files in a TLS directory. Their names match the keys of a Kubernetes Secret of type
//! `kubernetes.io/tls`.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use crate::Error;

/// The file with the node's certificate, followed by any intermediate certificates.
pub const CERTIFICATE_FILE: &str = "tls.crt";
/// The file with the certificate's private key.
pub const KEY_FILE: &str = "tls.key";
/// The file with the trust bundle, which contains the certificates of one or more CAs.
pub const CA_FILE: &str = "ca.crt";
/// The file with the TLS mode: `off`, `optional`, `internal` or `required`.
pub const MODE_FILE: &str = "mode";
/// The default file name of the public certificate.
pub const PUBLIC_CERTIFICATE_FILE: &str = "public.crt";
/// The default file name of the public certificate's private key.
pub const PUBLIC_KEY_FILE: &str = "public.key";

/// Reads a text file. Returns `None` if the file does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>, Error> {
    match flin_text::read_file(path) {
        // A bundle of concatenated files can have a byte order mark before each certificate.
        Ok(text) => Ok(Some(text.replace('\u{feff}', ""))),
        Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(None),
        Err(cause) if cause.kind() == ErrorKind::InvalidData => {
            Err(Error::invalid(path.display(), "is not text; convert DER to PEM"))
        }
        Err(cause) => Err(Error::File { path: path.to_owned(), cause }),
    }
}

/// Atomically replaces a file. Only the owner can read the new file.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), Error> {
    let draft = path.with_extension("new");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .and_then(|()| fs::rename(&draft, path))
        .map_err(|cause| Error::File { path: path.to_owned(), cause })
}
