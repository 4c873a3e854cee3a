//! Authenticated clients and their permission checks.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::acl::{CommandInfo, Denial, PasswordHash, User};
use flin_commands::{Command, Flag, Scope};
use flin_dispatch::Caller;
use tokio::sync::watch;

use super::accounts::{Account, Accounts, DEFAULT_USER};
use super::audit::{Client, Event, Kind};
use super::authenticator::Auth;
use super::refusals::{Refusal, RequestContext};

/// A client's authenticated user, with the permissions that it had at the last [`Login::renew`].
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) auth: Arc<Auth>,
    accounts: watch::Receiver<Accounts>,
    account: Arc<Account>,
    /// The hash of the client's password. The login ends when the user no longer accepts this
    /// password.
    password: PasswordHash,
    client: Client,
}

/// The reason that a client cannot log in, or is no longer logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("wrong password, or the user does not exist or is off")]
    Refused,
    #[error(
        "this node cannot reach the cluster and may not know the latest users; use another node"
    )]
    Stale,
}

/// A request that the user does not have permission to make.
#[derive(Debug, thiserror::Error)]
#[error("User {user} has {denial}")]
pub(crate) struct Denied {
    pub(crate) user: String,
    pub(crate) denial: Denial,
}

impl Login {
    /// Authenticates a user name and password, and records the attempt if it is rejected.
    pub(crate) fn new(
        auth: &Arc<Auth>,
        name: &[u8],
        password: &[u8],
        client: Client,
    ) -> Result<Self, LoginError> {
        // Hash the password before looking up the user, so that timing reveals little about which
        // users exist.
        let password = PasswordHash::of(password);
        Login::resume(auth, str::from_utf8(name).unwrap_or_default(), password, client)
            .inspect_err(|error| auth.record_rejected_login(name, client, &error.to_string()))
    }

    /// Logs in as the default user, if that user needs no password.
    pub(crate) fn anonymous(auth: &Arc<Auth>, client: Client) -> Option<Self> {
        let login = Login::resume(auth, DEFAULT_USER, PasswordHash::of(b""), client).ok();
        login.filter(|login| !login.account.user.needs_password())
    }

    /// Logs in with the hash of a password that the client has presented. The client must never be
    /// able to supply the hash directly.
    pub(crate) fn resume(
        auth: &Arc<Auth>,
        name: &str,
        password: PasswordHash,
        client: Client,
    ) -> Result<Self, LoginError> {
        auth.refresh();
        let mut accounts = auth.accounts.subscribe();
        let account = find(&accounts.borrow_and_update(), name)?;
        if !account.accepts(password) {
            return Err(LoginError::Refused);
        }
        Ok(Login { auth: auth.clone(), accounts, account, password, client })
    }

    pub(crate) fn name(&self) -> &str {
        &self.account.name
    }

    /// Picks up the user's latest permissions, and returns whether they may have changed. If they
    /// have not, the call costs only one atomic load.
    ///
    /// # Errors
    /// Fails if the user has been deleted, disabled or suspended, or if the password has been
    /// removed.
    pub(crate) fn renew(&mut self) -> Result<bool, LoginError> {
        if !self.accounts.has_changed().unwrap_or(true) {
            return Ok(false);
        }
        let mut accounts = self.accounts.clone();
        let account = find(&accounts.borrow_and_update(), self.name())?;
        if !account.accepts(self.password) {
            return Err(LoginError::Refused);
        }
        self.accounts = accounts;
        self.account = account;
        Ok(true)
    }

    /// Returns whether the user has been changed or removed since the login was last renewed.
    pub(crate) fn has_changed(&self) -> bool {
        let mut current = self.clone();
        current.renew().is_err() || current.user() != self.user()
    }

    /// Waits until [`Login::renew`] has a change to pick up.
    pub(crate) async fn outdated(&self) {
        // The sender lives as long as `auth`.
        let _ = self.accounts.clone().changed().await;
    }

    /// Waits until the login has ended or `request` is no longer allowed.
    pub(crate) async fn wait_until_revoked(&self, request: &[Bytes]) {
        let mut login = self.clone();
        while login.renew().is_ok() && login.allows(request) {
            login.outdated().await;
        }
    }

    /// Returns whether the user may send `request`, whose first element is a command name.
    pub(crate) fn allows(&self, request: &[Bytes]) -> bool {
        self.account.user.check(request).is_ok()
    }

    /// Returns the user's permissions, for checking requests that access keys or channels without
    /// naming them.
    pub(crate) fn user(&self) -> &User {
        &self.account.user
    }

    /// Authorizes a request for `command`. Records the request in the audit log if it is denied or
    /// is an administrative command.
    #[inline]
    pub(crate) fn authorize(
        &self,
        command: &Command,
        request: &[Bytes],
        context: RequestContext,
    ) -> Result<(), Denied> {
        self.authorize_action(command.name, request, context)?;
        if (is_administration(command) || !command.subcommands.is_empty())
            && let Some(info) =
                CommandInfo::of(request).filter(|found| is_administration(found.command))
        {
            self.record_administration(&info.name, "");
        }
        Ok(())
    }

    /// Authorizes an `action` that needs the same permissions as `request`, and records it if it is
    /// denied.
    #[inline]
    pub(crate) fn authorize_action(
        &self,
        action: &str,
        request: &[Bytes],
        context: RequestContext,
    ) -> Result<(), Denied> {
        self.account.user.check(request).map_err(|denial| self.deny(action, denial, context))
    }

    #[cold]
    fn deny(&self, action: &str, denial: Denial, context: RequestContext) -> Denied {
        self.record(Kind::RequestRefused, action, &denial.to_string());
        let user = self.name().to_owned();
        let reason = denial.reason();
        let object = denial.object();
        self.auth
            .count_denial(Refusal { reason, context, object, user: user.clone() }, self.client);
        Denied { user, denial }
    }

    /// Counts the login and writes it to the audit log, unless the client logged in as the default
    /// user without needing a password.
    pub(crate) fn record_login(&self) {
        if self.name() == DEFAULT_USER && !self.account.user.needs_password() {
            return;
        }
        self.auth.metrics.logins.inc();
        self.record(Kind::Login, "", "");
    }

    pub(crate) fn record_administration(&self, action: &str, detail: &str) {
        self.record(Kind::Administration, action, detail);
    }

    pub(super) fn record(&self, kind: Kind, action: &str, detail: &str) {
        self.auth.audit.record(Event::new(kind, self.name(), self.client, action, detail));
    }
}

impl Caller for Login {
    fn name(&self) -> &str {
        Login::name(self)
    }

    fn user(&self) -> &User {
        Login::user(self)
    }

    fn authorize_call(&self, command: &Command, request: &[Bytes]) -> Result<(), String> {
        self.authorize(command, request, RequestContext::Script)
            .map_err(|denied| denied.to_string())
    }
}

fn find(accounts: &Accounts, name: &str) -> Result<Arc<Account>, LoginError> {
    if accounts.is_suspended(name) {
        return Err(LoginError::Stale);
    }
    accounts.by_name.get(name).cloned().ok_or(LoginError::Refused)
}

/// Returns whether `command` is an admin command or a write that names no key, such as `FLUSHALL`
/// or `FUNCTION LOAD`.
fn is_administration(command: &Command) -> bool {
    matches!(command.scope, Scope::Connection | Scope::Cluster)
        && (command.has(Flag::Admin) || command.has(Flag::Write))
}
