//! Why a call of the console fails, and its HTTP status.

use std::fmt::Display;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use flin_dispatch::keyspace::OperationError;
use flin_groups::routing::requests::RequestError;
use serde_json::json;

use crate::auth::{Denied, HeaderError, LoginError};

pub(super) type ApiResult<T = serde_json::Value> = Result<T, ApiError>;

/// A status, and a message for the person at the console.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct ApiError {
    status: StatusCode,
    message: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, message: impl Display) -> Self {
        ApiError { status, message: message.to_string() }
    }

    pub(super) fn invalid(message: impl Display) -> Self {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn forbidden(message: impl Display) -> Self {
        ApiError::new(StatusCode::FORBIDDEN, message)
    }

    pub(super) fn not_found(message: impl Display) -> Self {
        ApiError::new(StatusCode::NOT_FOUND, message)
    }

    /// The error reply of a command.
    pub(super) fn of_reply(reply: &str) -> Self {
        match reply.split_once(' ') {
            Some(("TRYAGAIN" | "CLUSTERDOWN" | "OOM", words)) => ApiError::unavailable(words),
            Some(("UNKNOWNOUTCOME", words)) => ApiError::new(StatusCode::GATEWAY_TIMEOUT, words),
            _ => ApiError::invalid(reply),
        }
    }

    /// Nothing was done, and trying again may help.
    pub(super) fn unavailable(message: impl Display) -> Self {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = json!({ "error": self.message }).to_string();
        (self.status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
    }
}

impl From<OperationError> for ApiError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Refused(refusal) => ApiError::invalid(refusal),
            OperationError::Failed { error: RequestError::Unknown(words), is_write: true } => {
                let words = format!("this may or may not have been done; look first: {words}");
                ApiError::new(StatusCode::GATEWAY_TIMEOUT, words)
            }
            OperationError::Failed { error: RequestError::Refused(words), .. } => {
                ApiError::invalid(words)
            }
            OperationError::Failed { error, .. } => ApiError::unavailable(error),
        }
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> Self {
        ApiError::forbidden(denied)
    }
}

impl From<HeaderError> for ApiError {
    fn from(error: HeaderError) -> Self {
        match error {
            HeaderError::Login(LoginError::Stale) => ApiError::unavailable(error),
            _ => ApiError::new(StatusCode::UNAUTHORIZED, error),
        }
    }
}

impl From<LoginError> for ApiError {
    fn from(error: LoginError) -> Self {
        HeaderError::from(error).into()
    }
}
