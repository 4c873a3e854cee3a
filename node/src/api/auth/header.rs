//! Authenticates gRPC and HTTP requests by their `authorization` header.

use std::sync::Arc;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::accounts::DEFAULT_USER;
use super::audit::Client;
use super::authenticator::Auth;
use super::login::{Login, LoginError};

const AUTH_HINT: &str = "send the metadata `authorization: Bearer <client password>`, \
    or `Basic` and user:password in base64";

/// The reason that a request could not be authenticated.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("no password: {AUTH_HINT}")]
    Missing,
    #[error("not a bearer token: {AUTH_HINT}")]
    Malformed,
    #[error("wrong password")]
    WrongToken,
    #[error(transparent)]
    Login(#[from] LoginError),
}

impl Login {
    /// Authenticates a request from its headers, and records the attempt if it is rejected.
    pub(crate) fn from_headers(
        auth: &Arc<Auth>,
        headers: &HeaderMap,
        client: Client,
    ) -> Result<Self, HeaderError> {
        let header = headers.get(AUTHORIZATION).map_or(&[][..], |header| header.as_bytes());
        if let Some(token) = strip_scheme(header, "bearer ") {
            let login = Login::new(auth, DEFAULT_USER.as_bytes(), token, client);
            return login.map_err(|_| HeaderError::WrongToken);
        }

        if let Some(Ok(pair)) =
            strip_scheme(header, "basic ").map(|encoded| BASE64_STANDARD.decode(encoded))
            && let Some(colon) = pair.iter().position(|byte| *byte == b':')
        {
            return Ok(Login::new(auth, &pair[..colon], &pair[colon + 1..], client)?);
        }

        Login::anonymous(auth, client).ok_or_else(|| {
            auth.record_rejected_login(b"", client, "no credentials");
            if header.is_empty() { HeaderError::Missing } else { HeaderError::Malformed }
        })
    }
}

/// Returns the part of `header` that follows `scheme`. The scheme name is case-insensitive (RFC
/// 9110, section 11.1).
fn strip_scheme<'a>(header: &'a [u8], scheme: &str) -> Option<&'a [u8]> {
    let (given, rest) = header.split_at_checked(scheme.len())?;
    given.eq_ignore_ascii_case(scheme.as_bytes()).then(|| rest.trim_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Secret;

    #[test]
    fn only_the_correct_password_authenticates() {
        let error = |password: Option<&str>, header: &str| {
            let auth = Auth::standalone(password.map(|text| Secret::new(text.to_owned())));
            let headers: HeaderMap =
                [(AUTHORIZATION, header.parse().unwrap())].into_iter().collect();
            let client = Client { protocol: "grpc", address: ([127, 0, 0, 1], 1).into() };
            Login::from_headers(&auth, &headers, client).err()
        };

        let basic = |pair| format!("Basic {}", BASE64_STANDARD.encode(pair));
        for (header, expected) in [
            ("Bearer a:b", None),
            ("bearer a:b", None),
            (&basic("default:a:b"), None),
            ("Bearer a", Some(HeaderError::WrongToken)),
            (&basic("flin-operator:a:b"), Some(LoginError::Refused.into())),
            (&basic("default"), Some(HeaderError::Malformed)),
            ("", Some(HeaderError::Missing)),
        ] {
            assert_eq!(error(Some("a:b"), header), expected, "{header}");
        }
        assert_eq!(error(None, ""), None);
    }
}
