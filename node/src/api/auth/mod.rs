//! Authentication and authorization for all ports (see docs/internals/access.md).
//!
//! Users are part of the cluster state ([`store`]), and each node parses them into [`accounts`].
//! Every connection or call has a [`Login`], which checks its requests and reports to the [`audit`]
//! log.

mod accounts;
mod audit;
mod authenticator;
mod edit;
mod follow;
mod header;
mod http;
mod login;
mod metrics;
mod refusals;
mod status;
mod store;

pub(crate) use accounts::{Account, DEFAULT_USER};
pub(crate) use audit::Client;
pub use authenticator::Auth;
pub(crate) use edit::{Author, Edit, EditError};
pub(crate) use follow::follow;
pub(crate) use header::HeaderError;
pub(crate) use http::guard;
pub(crate) use login::{Denied, Login, LoginError};
pub use metrics::AuthMetrics;
pub(crate) use refusals::{LoggedRefusal, RequestContext};
pub(crate) use status::redact_status;
pub(crate) use store::UserStore;
