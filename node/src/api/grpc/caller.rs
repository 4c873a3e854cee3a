//! Checks the permissions of gRPC calls. Each call requires the same permissions as the equivalent
//! Redis command.

use bytes::Bytes;
use tonic::{Request, Status};

use crate::api::auth::{HeaderError, Login, LoginError, RequestContext};

/// The user who made a call.
pub(super) struct Caller(pub(super) Login);

impl Caller {
    pub(super) fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let login = request.extensions().get::<Login>().cloned();
        login.map(Caller).ok_or_else(|| HeaderError::Missing.into())
    }

    /// Checks that the user is currently allowed to send `request`.
    pub(super) fn check_request(&mut self, request: &[Bytes]) -> Result<(), Status> {
        self.0.renew().map_err(HeaderError::from)?;
        let command = str::from_utf8(&request[0]).unwrap_or_default();
        let checked = self.0.authorize_action(command, request, RequestContext::TopLevel);
        checked.map_err(|denied| Status::permission_denied(denied.to_string()))
    }

    /// Checks that the user may run `command` on `key`.
    pub(super) fn check(&mut self, command: &'static str, key: &Bytes) -> Result<(), Status> {
        self.check_request(&[command.into(), key.clone()])
    }
}

/// Returns the message in `request`, if its user may run `command` on the message's key.
pub(super) fn authorized<T>(
    request: Request<T>,
    command: &'static str,
    key: impl Fn(&T) -> &Bytes,
) -> Result<T, Status> {
    Caller::of(&request)?.check(command, key(request.get_ref()))?;
    Ok(request.into_inner())
}

impl From<HeaderError> for Status {
    fn from(error: HeaderError) -> Status {
        match error {
            HeaderError::Login(LoginError::Stale) => Status::unavailable(error.to_string()),
            _ => Status::unauthenticated(error.to_string()),
        }
    }
}
