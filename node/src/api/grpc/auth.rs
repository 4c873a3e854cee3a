//! Authenticates every call, and checks the permissions that do not depend on the request message.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::{BoxFuture, Either, FutureExt as _};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Code, Status};
use tower::Service;

use super::connections::ConnectionInfo;
use super::memory_limit::NextFrame;
use crate::api::auth::{Auth, Client, Login, RequestContext};

/// The command that defines an administrator. A user who may change users can obtain any other
/// permission.
static ADMIN_COMMAND: [Bytes; 2] = [Bytes::from_static(b"acl"), Bytes::from_static(b"setuser")];
static OBSERVER_COMMAND: [Bytes; 2] =
    [Bytes::from_static(b"cluster"), Bytes::from_static(b"nodes")];

/// The maximum length of a method name in the audit log.
const PATH_BYTES_MAX: usize = 128;

/// The access policy that determines who may call a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    Anybody,
    /// Any user. The data services check each call through its [`Caller`](super::caller::Caller).
    User,
    /// A user who may run `CLUSTER NODES`.
    Observer,
    Administrator,
}

impl Policy {
    fn of(path: &str) -> Policy {
        match path.rsplit_once('/').unwrap_or_default() {
            ("/grpc.health.v1.Health", _) => Policy::Anybody,
            ("/flin.v1.Keys" | "/flin.v1.Queues" | "/flin.v1.Streams", _)
            | ("/grpc.reflection.v1.ServerReflection", _)
            | ("/grpc.reflection.v1alpha.ServerReflection", _) => Policy::User,
            ("/flin.admin.v1.Admin", "GetCluster" | "GetNode" | "ListPartitions")
            | ("/flin.admin.v1.Catalog", _) => Policy::Observer,
            _ => Policy::Administrator,
        }
    }
}

/// Middleware that guards all of a server's services and attaches the [`Login`] to each request.
#[derive(Clone)]
pub(super) struct AuthMiddleware<S> {
    pub(super) inner: S,
    pub(super) auth: Arc<Auth>,
}

impl<S> Service<http::Request<Body>> for AuthMiddleware<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Self::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let policy = Policy::of(request.uri().path());
        if policy == Policy::Anybody {
            return Either::Left(self.inner.call(request));
        }

        let login = match admit(&self.auth, &request, policy) {
            Ok(login) => login,
            Err(status) => return Either::Right(async { Ok(status.into_http()) }.boxed()),
        };
        request.extensions_mut().insert(login.clone());
        if policy != Policy::Administrator {
            return Either::Left(self.inner.call(request));
        }

        let method = method_of(&request).to_owned();
        login.record_administration(&method, "");
        let response = self.inner.call(request.map(|body| Revocable::wrap(body, login.clone())));
        Either::Right(async move { Ok(finish(response.await?, login, &method)) }.boxed())
    }
}

fn admit(auth: &Arc<Auth>, request: &http::Request<Body>, policy: Policy) -> Result<Login, Status> {
    let connection = request.extensions().get::<ConnectionInfo>();
    let connection = connection.ok_or_else(|| Status::internal("a call without a connection"))?;
    let client = Client { protocol: "grpc", address: connection.origin.address };
    let login = Login::from_headers(auth, request.headers(), client)?;

    // Every call carries credentials, but all calls by a connection's first user count as a single
    // login.
    if connection.user.get().is_none_or(|user| user != login.name()) {
        connection.user.get_or_init(|| login.name().to_owned());
        login.record_login();
    }

    let needed = match policy {
        Policy::Anybody | Policy::User => return Ok(login),
        Policy::Observer => &OBSERVER_COMMAND,
        Policy::Administrator => &ADMIN_COMMAND,
    };
    let method = method_of(request);
    match login.authorize_action(method, needed, RequestContext::TopLevel) {
        Ok(()) => Ok(login),
        Err(denied) => Err(Status::permission_denied(format!("{denied}, which {method} needs"))),
    }
}

fn method_of(request: &http::Request<Body>) -> &str {
    let method = request.uri().path().trim_start_matches('/');
    if method.len() > PATH_BYTES_MAX { "(unknown)" } else { method }
}

/// Records an administrative call in the audit log if it failed, and makes its response stream fail
/// if the login is revoked.
fn finish(response: http::Response<Body>, login: Login, method: &str) -> http::Response<Body> {
    if let Some(status) =
        Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok)
    {
        login.record_administration(method, &format!("failed: {:?}", status.code()));
    }

    // Do not revoke these responses. They report a completed change, which may have been to the
    // caller's own password.
    if method.starts_with("flin.admin.v1.Users/") || method.starts_with("flin.admin.v1.Admin/") {
        return response;
    }
    response.map(|body| Revocable::wrap(body, login))
}

/// A message stream that fails once its user is no longer an administrator.
struct Revocable {
    body: Body,
    /// A future that resolves when the permission is revoked, or `None` once it has resolved.
    revoked: Option<BoxFuture<'static, ()>>,
}

impl Revocable {
    fn wrap(body: Body, login: Login) -> Body {
        let revoked = Some(async move { login.wait_until_revoked(&ADMIN_COMMAND).await }.boxed());
        Body::new(Revocable { body, revoked })
    }
}

impl http_body::Body for Revocable {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        self.revoked.take_if(|revoked| revoked.poll_unpin(cx).is_ready());
        if self.revoked.is_none() {
            let status = Status::permission_denied("the user has lost its rights");
            return Poll::Ready(Some(Err(status)));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
