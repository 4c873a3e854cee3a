//! Authentication on the HTTP port.

use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};

use super::audit::Client;
use super::authenticator::Auth;
use super::header::HeaderError;
use super::login::{Login, LoginError};
use super::refusals::RequestContext;
use crate::api::http::HEALTH_PATHS;
use crate::api::listener::Origin;

/// Requires a user who may run `INFO` for all `routes` except the health checks.
pub(crate) fn guard(routes: Router, auth: Arc<Auth>) -> Router {
    routes.layer(from_fn_with_state(auth, authorize))
}

async fn authorize(
    State(auth): State<Arc<Auth>>,
    ConnectInfo(origin): ConnectInfo<Origin>,
    request: Request,
    next: Next,
) -> Response {
    if HEALTH_PATHS.contains(&request.uri().path()) {
        return next.run(request).await;
    }

    let client = Client { protocol: "http", address: origin.address };
    let login = match Login::from_headers(&auth, request.headers(), client) {
        Ok(login) => login,
        Err(error) => return error_response(&error),
    };
    login.record_login();

    match login.authorize_action("info", &["info".into()], RequestContext::TopLevel) {
        Ok(()) => next.run(request).await,
        Err(denied) => (StatusCode::FORBIDDEN, format!("{denied}\n")).into_response(),
    }
}

fn error_response(error: &HeaderError) -> Response {
    let status = match error {
        HeaderError::Login(LoginError::Stale) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::UNAUTHORIZED,
    };
    (status, [(header::WWW_AUTHENTICATE, "Basic realm=\"flin\"")], format!("{error}\n"))
        .into_response()
}
