//! Determines why a request to a cloud failed, by the same rules for all clouds.
//!
//! The rules match the error's text, because the client reports the status of a failed listing,
//! batch or token request only in its message.

use std::error::Error;
use std::io::{self, ErrorKind};

use object_store::client::{HttpError, HttpErrorKind};

/// The marks of rejected credentials.
const DENIED: [&str; 9] = [
    "status code: 401",
    "status code: 403",
    // Azure reports the status of each deletion inside a successful batch.
    "(code: 401)",
    "(code: 403)",
    // Amazon returns status 400 for an expired session token, or a rejected web identity.
    "<Code>ExpiredToken<",
    "<Code>InvalidToken<",
    "<Code>ExpiredTokenException<",
    "<Code>InvalidIdentityToken<",
    "Error reading federated token file",
];
/// The mark of a request to Google's or Microsoft's token service.
const TOKEN_REQUEST: &str = "performing token request";
/// The statuses with which a token service reports an identity that it does not know.
const UNKNOWN_IDENTITY: [&str; 2] = ["status code: 400", "status code: 404"];
/// The marks of a missing bucket. A batch in Azure reports only the last one.
const MISSING_BUCKET: [&str; 3] =
    ["<Code>NoSuchBucket<", "<Code>ContainerNotFound<", "specified container does not exist"];
/// The mark of a request to the metadata service of EC2.
const METADATA_REQUEST: &str = "/latest/api/token";
/// The status of a server that lacks a feature, which is the only 5xx status that is no outage.
const NOT_IMPLEMENTED: &str = "status code: 501";
/// The statuses of a store that is down or overloaded.
const OUTAGE: [&str; 3] = ["status code: 5", "status code: 408", "status code: 429"];

/// The cause of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The store or a token service rejected the credentials.
    Denied,
    MissingBucket,
    /// The store is unreachable or overloaded.
    Outage,
    /// Any other failure, such as a wrong region, a rejected certificate, a host name that does not
    /// resolve, or a token service that is not there.
    Other,
}

impl Cause {
    pub(super) fn of(error: &object_store::Error) -> Cause {
        let text = describe(error);
        let has_any = |marks: &[&str]| marks.iter().any(|mark| text.contains(mark));

        if has_any(&DENIED) || (text.contains(TOKEN_REQUEST) && has_any(&UNKNOWN_IDENTITY)) {
            Cause::Denied
        } else if has_any(&MISSING_BUCKET) {
            Cause::MissingBucket
        } else if has_any(&[TOKEN_REQUEST, METADATA_REQUEST, NOT_IMPLEMENTED]) {
            Cause::Other
        } else if has_any(&OUTAGE) || sources(error).any(is_network_outage) {
            Cause::Outage
        } else {
            Cause::Other
        }
    }
}

/// Returns whether `error` itself says that a connection was refused, broke or timed out.
fn is_network_outage(error: &(dyn Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<HttpError>() {
        return matches!(
            error.kind(),
            HttpErrorKind::Request | HttpErrorKind::Timeout | HttpErrorKind::Interrupted
        );
    }

    let Some(error) = error.downcast_ref::<io::Error>() else { return false };
    match error.kind() {
        ErrorKind::ConnectionRefused
        | ErrorKind::ConnectionReset
        | ErrorKind::ConnectionAborted
        | ErrorKind::BrokenPipe
        | ErrorKind::UnexpectedEof
        | ErrorKind::TimedOut
        | ErrorKind::HostUnreachable
        | ErrorKind::NetworkUnreachable
        | ErrorKind::NetworkDown => true,
        // The TLS layer wraps the socket's error, and `source` skips a wrapped error.
        _ => error.get_ref().is_some_and(|inner| is_network_outage(inner)),
    }
}

/// Formats the error and its innermost source as a single line.
pub(super) fn describe(error: &object_store::Error) -> String {
    let mut text = error.to_string();
    let innermost = sources(error).last().map(ToString::to_string);
    if let Some(innermost) = innermost.filter(|innermost| !text.contains(innermost)) {
        text = format!("{text}: {innermost}");
    }
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn sources(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(error.source(), |source| (*source).source())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_that_is_unreachable_or_overloaded_has_an_outage() {
        let connect = |error: io::Error| HttpError::new(HttpErrorKind::Connect, error).into();
        let certificate = io::Error::new(ErrorKind::InvalidData, "invalid peer certificate");
        let cases: [(Box<dyn Error + Send + Sync>, Cause); 8] = [
            (connect(ErrorKind::ConnectionRefused.into()), Cause::Outage),
            (connect(io::Error::other(io::Error::from(ErrorKind::UnexpectedEof))), Cause::Outage),
            ("non-2xx status code: 429 Too Many Requests".into(), Cause::Outage),
            (connect(io::Error::other(certificate)), Cause::Other),
            (connect(io::Error::other("failed to lookup address information")), Cause::Other),
            ("non-2xx status code: 400 Bad Request".into(), Cause::Other),
            ("non-2xx status code: 501 Not Implemented".into(), Cause::Other),
            ("Error performing token request: non-2xx status code: 503".into(), Cause::Other),
        ];
        for (source, expected) in cases {
            let error = object_store::Error::Generic { store: "test", source };
            assert_eq!(Cause::of(&error), expected, "{error}");
        }
    }
}
