//! The files in a TLS directory. Their names match the keys of a Kubernetes Secret of type
//! `kubernetes.io/tls`.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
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

/// The maximum file size. It equals the size limit of a Kubernetes Secret, and is several times the
/// size of a bundle of all public CAs.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a text file and strips any byte order mark. Returns `None` if the file does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>, Error> {
    let mut bytes = Vec::new();
    let file = fs::File::open(path);
    match file.and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(cause) if cause.kind() == ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(Error::File { path: path.to_owned(), cause }),
        Ok(count) if count as u64 > FILE_BYTES_MAX => {
            let problem = "is larger than 1 MiB; is it the right file?";
            return Err(Error::invalid(path.display(), problem));
        }
        Ok(_) => {}
    }

    let text = String::from_utf8(bytes).map_err(|_| {
        Error::invalid(path.display(), "is not UTF-8 text; convert DER to PEM, and UTF-16 to UTF-8")
    })?;
    Ok(Some(text.replace('\u{feff}', "")))
}

/// Atomically replaces a file. Only the owner can read the new file.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), Error> {
    let draft = path.with_extension("new");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .and_then(|()| fs::rename(&draft, path))
        .map_err(|cause| Error::File { path: path.to_owned(), cause })
}
