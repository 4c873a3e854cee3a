//! What all ports of a node share about users.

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

/// The users of a node, and its records of what they do.
pub struct Auth {
    pub(super) secrets: Secrets,
    pub(super) accounts: watch::Sender<Accounts>,
    /// The revision of `accounts`, to read without a lock.
    revision: AtomicU64,
    /// Set once the node has opened its data.
    pub(super) store: OnceLock<Arc<UserStore>>,
    /// Cancelled when clients need not wait any more.
    pub(super) started: CancellationToken,
    pub(super) audit: AuditLog,
    pub(super) metrics: AuthMetrics,
    pub(crate) refusals: RefusalLog,
}

impl Auth {
    /// How long clients and readiness wait for the latest users. Without the meta group a node
    /// still serves the built-in ones.
    pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

    /// Has only the built-in users until it [follows](super::follow()) the cluster.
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

    /// For a port without a node behind it: the default user with this password, and no audit log.
    pub fn standalone(client_password: Option<Secret>) -> Arc<Self> {
        let secrets = Secrets { client_password, ..Secrets::default() };
        let auth = Auth::new(secrets, "off", AuthMetrics::default());
        auth.set_stale(false);
        auth.started.cancel();
        auth
    }

    /// Writes the audit log until `stop`.
    pub(crate) async fn write_audit_log(self: Arc<Self>, stop: CancellationToken) {
        self.audit.write(stop).await;
    }

    /// Returns once a node that has just started has caught up with the users, or has tried for
    /// long enough.
    pub(crate) async fn started(&self) {
        self.started.cancelled().await;
    }

    pub(super) fn attach(&self, store: Arc<UserStore>) {
        self.store.get_or_init(|| store);
        self.refresh();
    }

    /// Takes the users of `state` if it is newer. Otherwise it only reads one number.
    pub(crate) fn observe(&self, state: Option<&ClusterState>) {
        let is_newer =
            |state: &&ClusterState| state.revision > self.revision.load(Ordering::Acquire);
        let Some(state) = state.filter(is_newer) else { return };
        self.accounts.send_if_modified(|accounts| accounts.advance(state, &self.secrets));
        self.revision.fetch_max(state.revision, Ordering::Release);
    }

    /// Takes the users of the latest state that the node knows.
    pub(super) fn refresh(&self) {
        self.observe(self.store.get().and_then(|store| store.state()).as_deref());
    }

    pub(super) fn set_stale(&self, is_stale: bool) {
        self.refresh();
        self.accounts.send_modify(|accounts| accounts.is_stale = is_stale);
    }

    /// Whether the node may have missed changes of users.
    pub(crate) fn is_stale(&self) -> bool {
        self.accounts.borrow().is_stale
    }

    /// Returns once the node is not stale, or after [`Auth::CATCH_UP_TIMEOUT`].
    pub(super) async fn caught_up(&self) {
        let mut accounts = self.accounts.subscribe();
        let _ = timeout(Self::CATCH_UP_TIMEOUT, accounts.wait_for(|it| !it.is_stale)).await;
    }

    /// Has an item whenever logins may have ended or have other rights.
    pub(crate) fn changes(&self) -> impl Stream<Item = ()> + use<> {
        stream::unfold(self.accounts.subscribe(), |mut accounts| async move {
            accounts.changed().await.ok().map(|()| ((), accounts))
        })
    }

    /// The user called `name`.
    pub(crate) fn account(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.accounts.borrow().by_name.get(str::from_utf8(name).ok()?).cloned()
    }

    /// The users that can be changed, ordered by name.
    pub(crate) fn list(&self) -> Vec<Arc<Account>> {
        let is_listed = |account: &&Arc<Account>| !RESERVED_USERS.contains(&account.name.as_str());
        self.accounts.borrow().by_name.values().filter(is_listed).cloned().collect()
    }

    pub(super) fn record_refused_login(&self, name: &[u8], client: Client, why: &str) {
        // A name that is no user's may be a password in the wrong place.
        let user = self.account(name).map_or_else(|| "(unknown)".to_owned(), |it| it.name.clone());
        self.audit.record(Event::new(Kind::LoginRefused, &user, client, "", why));
        let reason = "auth";
        let context = RequestContext::TopLevel;
        let object = "AUTH".to_owned();
        self.count_refusal(Refusal { reason, context, object, user }, client);
    }

    pub(super) fn count_refusal(&self, refusal: Refusal, client: Client) {
        self.metrics.refusals(refusal.reason).inc();
        self.refusals.record(refusal, client);
    }
}
