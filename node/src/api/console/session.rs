//! Console sessions, which identify the user.
//!
//! A session is a cookie that contains the user name, the password hash and an expiry time. It is
//! encrypted with a key that all nodes derive from the peer secret, so it is valid on every node,
//! even without a quorum. Like a connection, a session ends when the user is disabled or the
//! password is removed.

use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use flin_commands::acl::PasswordHash;
use flin_storage::ids::ClusterId;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde::Deserialize;

use super::Console;
use super::call::Call;
use super::error::{ApiError, ApiResult};
use super::origin::{check_host, header};
use crate::api::auth::{Client, DEFAULT_USER, Login, LoginError};
use crate::api::listener::Origin;
use crate::settings::Secret;

const LIFETIME_SECONDS: u64 = 8 * 3_600;

#[derive(Deserialize)]
pub(super) struct Credentials {
    user: String,
    password: String,
}

/// The issuer and verifier of one cluster's session cookies.
pub(super) struct Sessions {
    /// The cookie's name. It is unique to the cluster, because browsers send a cookie to every port
    /// on a host.
    cookie_name: String,
    /// The secret that keys are derived from. Without a peer secret it is random, so a session is
    /// valid on only one node.
    secret: Secret,
}

#[derive(Debug, PartialEq, Eq)]
struct Session {
    expires_ms: u64,
    password: PasswordHash,
    user: String,
}

impl Console {
    /// Checks a password and responds with a session cookie.
    pub(super) fn log_in(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
        Credentials { user, password }: Credentials,
    ) -> ApiResult<Response> {
        let user = if user.is_empty() { DEFAULT_USER.to_owned() } else { user };
        let expires_ms = self.reader.now_ms() + LIFETIME_SECONDS * 1_000;
        let login =
            Login::new(&self.node.auth, user.as_bytes(), password.as_bytes(), client(origin))?;
        self.check_host_if_passwordless(&login, headers)?;
        login.record_login();

        let password = PasswordHash::of(password.as_bytes());
        let token = self.sessions.seal(&Session { expires_ms, password, user });
        let is_secure = !origin.is_plain || header(headers, "x-forwarded-proto") == Some("https");
        Ok(self.sessions.set_cookie(&token, LIFETIME_SECONDS, is_secure))
    }

    /// Authenticates the user who sent a request.
    pub(super) fn authenticate(
        self: Arc<Self>,
        origin: &Origin,
        headers: &HeaderMap,
    ) -> ApiResult<Call> {
        let auth = &self.node.auth;
        let client = client(origin);
        let now_ms = self.reader.now_ms();
        let session =
            self.sessions.token(headers).and_then(|token| self.sessions.open(token, now_ms));
        let resumed = session.map(|saved| Login::resume(auth, &saved.user, saved.password, client));

        let (login, is_anonymous) = match resumed {
            Some(Ok(login)) => (login, false),
            Some(Err(stale @ LoginError::Stale)) => return Err(stale.into()),
            _ if headers.contains_key(AUTHORIZATION) => {
                (Login::from_headers(auth, headers, client).inspect(Login::record_login)?, false)
            }
            _ => {
                let missing = || ApiError::new(StatusCode::UNAUTHORIZED, "log in first");
                (Login::anonymous(auth, client).ok_or_else(missing)?, true)
            }
        };

        self.check_host_if_passwordless(&login, headers)?;
        Ok(Call { console: self, login, is_anonymous })
    }

    /// Checks the request's host name if the user has no password, because the host check is then
    /// the only protection.
    fn check_host_if_passwordless(&self, login: &Login, headers: &HeaderMap) -> ApiResult<()> {
        match self.node.auth.account(login.name().as_bytes()) {
            Some(account) if account.user.needs_password() => Ok(()),
            _ => check_host(headers),
        }
    }
}

impl Sessions {
    pub(super) fn new(cluster_id: ClusterId, peer_secret: Option<Secret>) -> Sessions {
        let random = || Secret::new(hex::encode(rand::random::<[u8; 32]>()));
        Sessions {
            cookie_name: format!("flin-{cluster_id}"),
            secret: peer_secret.unwrap_or_else(random),
        }
    }

    /// Returns a response that tells the browser to delete the cookie.
    pub(super) fn log_out(&self) -> Response {
        self.set_cookie("", 0, false)
    }

    fn set_cookie(&self, token: &str, seconds: u64, is_secure: bool) -> Response {
        let name = &self.cookie_name;
        let secure = if is_secure { "; Secure" } else { "" };
        let cookie =
            format!("{name}={token}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
        (StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response()
    }

    fn token<'h>(&self, headers: &'h HeaderMap) -> Option<&'h str> {
        let lines = headers.get_all(COOKIE).into_iter().filter_map(|line| line.to_str().ok());
        let mut cookies = lines.flat_map(|line| line.split(';'));
        cookies.find_map(|cookie| cookie.trim().strip_prefix(&self.cookie_name)?.strip_prefix('='))
    }

    /// Returns one key for each valid value of the secret, starting with the current value.
    fn keys(&self) -> impl Iterator<Item = LessSafeKey> {
        self.secret.digests().into_iter().map(|digest| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &digest);
            let key = hmac::sign(&key, self.cookie_name.as_bytes());
            LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("32 bytes"))
        })
    }

    fn seal(&self, session: &Session) -> String {
        let Session { expires_ms, password, user } = session;
        let mut content =
            [&expires_ms.to_be_bytes(), password.as_bytes(), user.as_bytes()].concat();
        let key = self.keys().next().expect("the secret has a value");
        let nonce = rand::random();
        let unique = Nonce::assume_unique_for_key(nonce);
        key.seal_in_place_append_tag(unique, Aad::empty(), &mut content)
            .expect("the content is short");
        BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &content].concat())
    }

    /// Decrypts `token`. Returns `None` if this cluster did not seal it or if it has expired.
    fn open(&self, token: &str, now_ms: u64) -> Option<Session> {
        let token = BASE64_URL_SAFE_NO_PAD.decode(token).ok()?;
        let (nonce, sealed) = token.split_first_chunk::<NONCE_LEN>()?;
        let content = self.keys().find_map(|key| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let mut sealed = sealed.to_vec();
            key.open_in_place(nonce, Aad::empty(), &mut sealed).ok().map(|content| content.to_vec())
        })?;

        let (expires_ms, rest) = content.split_first_chunk()?;
        let (password, user) = rest.split_first_chunk::<32>()?;
        let expires_ms = u64::from_be_bytes(*expires_ms);
        let user = str::from_utf8(user).ok()?.to_owned();
        (now_ms < expires_ms).then_some(Session { expires_ms, password: (*password).into(), user })
    }
}

fn client(origin: &Origin) -> Client {
    Client { protocol: "console", address: origin.address }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sessions(cluster: u128, secret: Option<&str>) -> Sessions {
        Sessions::new(ClusterId(cluster), secret.map(|text| Secret::new(text.to_owned())))
    }

    #[test]
    fn session_is_valid_on_the_nodes_of_its_cluster_until_it_expires() {
        let session =
            Session { expires_ms: 10, password: PasswordHash::of(b"pw"), user: "ada".into() };
        let token = sessions(1, Some("secret")).seal(&session);
        let other_node = sessions(1, Some("secret"));
        assert_eq!(other_node.open(&token, 9).as_ref(), Some(&session));
        assert_eq!(other_node.open(&token, 10), None);
        assert_eq!(other_node.open(&token[..token.len() - 4], 9), None);
        assert_eq!(other_node.open("", 9), None);
        assert_eq!(sessions(2, Some("secret")).open(&token, 9), None);
        assert_eq!(sessions(1, Some("another")).open(&token, 9), None);
        assert_eq!(sessions(1, None).open(&sessions(1, None).seal(&session), 9), None);
    }
}
