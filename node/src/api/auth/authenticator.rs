//! The authentication state that all of a node's ports share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flin_meta::ClusterState;
use futures::{Stream, stream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::accounts::{Account, Accounts, RESERVED_USERS};
use super::audit::{AuditLog, Client, Event, Kind};
use super::metrics::AuthMetrics;
use super::refusals::{Refusal, RefusalLog, RequestContext};
use super::store::UserStore;
use crate::settings::{Secret, Secrets};

/// A node's users, and its records of their activity.
pub struct Auth {
    pub(super) secrets: Secrets,
    pub(super) accounts: watch::Sender<Accounts>,
    /// A copy of the revision of `accounts` that can be read without locking.
    revision: AtomicU64,
    /// The user store, which is set once the node has opened its data.
    pub(super) store: OnceLock<Arc<UserStore>>,
    /// A token that is cancelled once clients no longer need to wait for startup.
    pub(super) started: CancellationToken,
    pub(super) audit: AuditLog,
    pub(super) metrics: AuthMetrics,
    pub(crate) refusals: RefusalLog,
}

impl Auth {
    /// How long clients and the readiness check wait for the latest users. If the meta group is
    /// unavailable, the node still serves the built-in users.
    pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

    /// Creates an `Auth` that knows only the built-in users until it [follows](super::follow()) the
    /// cluster.
    pub(crate) fn new(secrets: Secrets, audit_level: &str, metrics: AuthMetrics) -> Arc<Self> {
        let accounts = Accounts::new(&secrets);
        Arc::new(Auth {
            secrets,
            accounts: watch::Sender::new(accounts),
            revision: AtomicU64::new(0),
            store: OnceLock::new(),
            started: CancellationToken::new(),
            audit: AuditLog::new(audit_level, metrics.dropped_events.clone()),
            metrics,
            refusals: RefusalLog::default(),
        })
    }

    /// Creates an `Auth` for a port that has no node behind it. It has only the default user, with
    /// the given password, and no audit log.
    pub fn standalone(client_password: Option<Secret>) -> Arc<Self> {
        let secrets = Secrets { client_password, ..Secrets::default() };
        let auth = Auth::new(secrets, "off", AuthMetrics::default());
        auth.set_stale(false);
        auth.started.cancel();
        auth
    }

    /// Writes the audit log until `stop` is cancelled.
    pub(crate) async fn write_audit_log(self: Arc<Self>, stop: CancellationToken) {
        self.audit.write(stop).await;
    }

    /// Waits until a newly started node has caught up with the users, or has timed out trying.
    pub(crate) async fn started(&self) {
        self.started.cancelled().await;
    }

    pub(super) fn attach(&self, store: Arc<UserStore>) {
        self.store.get_or_init(|| store);
        self.refresh();
    }

    /// Adopts the users in `state` if it is newer. Otherwise, the call costs only one atomic load.
    pub(crate) fn observe(&self, state: Option<&ClusterState>) {
        let is_newer =
            |state: &&ClusterState| state.revision > self.revision.load(Ordering::Acquire);
        let Some(state) = state.filter(is_newer) else { return };
        self.accounts.send_if_modified(|accounts| accounts.advance(state, &self.secrets));
        self.revision.fetch_max(state.revision, Ordering::Release);
    }

    /// Adopts the users from the latest cluster state that this node knows.
    pub(super) fn refresh(&self) {
        self.observe(self.store.get().and_then(|store| store.state()).as_deref());
    }

    pub(super) fn set_stale(&self, is_stale: bool) {
        self.refresh();
        self.accounts.send_modify(|accounts| accounts.is_stale = is_stale);
    }

    /// Returns whether the node may have missed changes to users.
    pub(crate) fn is_stale(&self) -> bool {
        self.accounts.borrow().is_stale
    }

    /// Waits until the node's users are up to date, for at most [`Auth::CATCH_UP_TIMEOUT`].
    pub(super) async fn wait_until_caught_up(&self) {
        let mut accounts = self.accounts.subscribe();
        let _ =
            timeout(Self::CATCH_UP_TIMEOUT, accounts.wait_for(|current| !current.is_stale)).await;
    }

    /// Returns a stream that yields whenever logins may have been revoked or had their permissions
    /// changed.
    pub(crate) fn changes(&self) -> impl Stream<Item = ()> + use<> {
        stream::unfold(self.accounts.subscribe(), |mut accounts| async move {
            accounts.changed().await.ok().map(|()| ((), accounts))
        })
    }

    /// Returns the account of the user called `name`.
    pub(crate) fn account(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.accounts.borrow().by_name.get(str::from_utf8(name).ok()?).cloned()
    }

    /// Returns the users that can be changed, ordered by name.
    pub(crate) fn list(&self) -> Vec<Arc<Account>> {
        let is_listed = |account: &&Arc<Account>| !RESERVED_USERS.contains(&account.name.as_str());
        self.accounts.borrow().by_name.values().filter(is_listed).cloned().collect()
    }

    pub(super) fn record_rejected_login(&self, name: &[u8], client: Client, why: &str) {
        // Do not log an unknown name, because it may be a password entered in the wrong field.
        let user = self
            .account(name)
            .map_or_else(|| "(unknown)".to_owned(), |account| account.name.clone());
        self.audit.record(Event::new(Kind::LoginRefused, &user, client, "", why));
        let reason = "auth";
        let context = RequestContext::TopLevel;
        let object = "AUTH".to_owned();
        self.count_denial(Refusal { reason, context, object, user }, client);
    }

    pub(super) fn count_denial(&self, refusal: Refusal, client: Client) {
        self.metrics.refusals(refusal.reason).inc();
        self.refusals.record(refusal, client);
    }
}
