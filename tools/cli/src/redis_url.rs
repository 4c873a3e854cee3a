//! Parsing of Redis client URLs, such as `rediss://user:password@host:6380`.

use percent_encoding::percent_decode_str;
use url::Url;

use crate::failure::{Failure, Result};

/// The default port for URLs that do not specify one.
const RESP_PORT: u16 = 6380;

/// The parts of a `redis://` or `rediss://` URL. `Debug` hides the credentials.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("RedisUrl({address})")]
pub(crate) struct RedisUrl {
    /// The host and RESP port.
    pub(crate) address: String,
    pub(crate) has_tls: bool,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
}

impl RedisUrl {
    /// Parses a URL. Returns `None` if `text` has no scheme.
    ///
    /// # Errors
    /// Returns [`Failure::Invalid`] if the URL is malformed. The message omits the URL, because it
    /// may contain a password.
    pub(crate) fn parse(text: &str) -> Result<Option<RedisUrl>> {
        Self::with_default_port(text, RESP_PORT)
    }

    /// Parses a URL like [`RedisUrl::parse`], but with a different default port, for servers other
    /// than Flin.
    pub(crate) fn with_default_port(text: &str, port: u16) -> Result<Option<RedisUrl>> {
        if !text.contains("://") {
            return Ok(None);
        }

        let advice = "the URL is malformed\ngive it as rediss://USER:PASSWORD@HOST:6380, or with \
            redis:// without TLS";
        let malformed = || Failure::Invalid(advice.to_owned());
        let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "redis" | "rediss"));
        let url = url.filter(|url| matches!(url.path(), "" | "/" | "/0")).ok_or_else(malformed)?;
        let host = url.host_str().ok_or_else(malformed)?;

        Ok(Some(RedisUrl {
            address: format!("{host}:{}", url.port().unwrap_or(port)),
            has_tls: url.scheme() == "rediss",
            user: decode(url.username()),
            password: url.password().and_then(decode),
        }))
    }
}

fn decode(part: &str) -> Option<String> {
    (!part.is_empty()).then(|| percent_decode_str(part).decode_utf8_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_url_is_reported_without_its_password() {
        for url in [
            "https://:secret@a:1",
            "redis://:secret@",
            "redis://:secret@a:x",
            "redis://:secret@a/3",
        ] {
            assert!(!RedisUrl::parse(url).unwrap_err().to_string().contains("secret"));
        }
    }
}
