//! Errors from console API calls, and their HTTP status codes.

use std::fmt::Display;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use flin_dispatch::keyspace::OperationError;
use flin_groups::routing::requests::RequestError;
use serde_json::json;

use crate::api::auth::{Denied, HeaderError, LoginError};

pub(super) type ApiResult<T = serde_json::Value> = Result<T, ApiError>;

/// An HTTP status and a message for the console user.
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

    /// Creates an error for a change that was not made, because it no longer fits the data.
    pub(super) fn conflict(message: impl Display) -> Self {
        ApiError::new(StatusCode::CONFLICT, message)
    }

    /// Converts a command's error reply into an API error.
    pub(super) fn from_error_reply(reply: &str) -> Self {
        match reply.split_once(' ') {
            Some(("TRYAGAIN" | "CLUSTERDOWN" | "OOM", message)) => ApiError::unavailable(message),
            Some(("UNKNOWNOUTCOME", message)) => {
                ApiError::new(StatusCode::GATEWAY_TIMEOUT, message)
            }
            _ => ApiError::invalid(reply),
        }
    }

    /// Creates an error for a request that was not executed and may succeed if retried.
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

impl From<ApiError> for tonic::Status {
    fn from(error: ApiError) -> Self {
        let code = match error.status {
            StatusCode::BAD_REQUEST => tonic::Code::InvalidArgument,
            StatusCode::FORBIDDEN => tonic::Code::PermissionDenied,
            _ => tonic::Code::Unavailable,
        };
        tonic::Status::new(code, error.message)
    }
}

impl From<OperationError> for ApiError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Refused(refusal) => ApiError::invalid(refusal),
            OperationError::Failed { error: RequestError::Unknown(message), is_write: true } => {
                let message = format!(
                    "this may or may not have taken effect, so check before you \
                    retry: {message}"
                );
                ApiError::new(StatusCode::GATEWAY_TIMEOUT, message)
            }
            OperationError::Failed { error: RequestError::Refused(message), .. } => {
                ApiError::invalid(message)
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
