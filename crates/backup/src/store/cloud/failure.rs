//! Determines why a request to a cloud failed, by the same rules for all clouds.
//!
//! The rules match the error's text, because the client reports the status of a failed listing,
//! batch or token request only in its message.

use std::error::Error;

use object_store::client::HttpError;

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
/// The statuses that the client has already retried.
const OUTAGE: [&str; 3] = ["status code: 5", "status code: 408", "status code: 429"];

/// The cause of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The store or a token service rejected the credentials.
    Denied,
    MissingBucket,
    /// The store or a token service is unreachable or overloaded.
    Outage,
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
        } else if has_any(&OUTAGE) || sources(error).any(<dyn Error>::is::<HttpError>) {
            Cause::Outage
        } else {
            Cause::Other
        }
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
    use object_store::client::HttpErrorKind;

    use super::*;

    /// A mock server cannot test these quickly, because the client retries them for minutes.
    #[test]
    fn outage_of_a_store_or_token_service_is_not_a_denial() {
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let sources: [Box<dyn Error + Send + Sync>; 3] = [
            HttpError::new(HttpErrorKind::Connect, refused).into(),
            "Server returned non-2xx status code: 429 Too Many Requests".into(),
            "Error performing token request: Server returned non-2xx status code: 503".into(),
        ];
        for source in sources {
            let error = object_store::Error::Generic { store: "test", source };
            assert_eq!(Cause::of(&error), Cause::Outage, "{error}");
        }
    }
}
