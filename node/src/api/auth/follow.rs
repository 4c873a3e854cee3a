//! Keeps a node's users up to date, and suspends the users whenever the node may be missing
//! changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::authenticator::Auth;
use super::store::UserStore;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The number of consecutive failed checks after which a node considers itself cut off. Counting
/// checks instead of measuring time means that a process pause is ignored.
const MISSED_CHECKS_MAX: u32 = 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Initializes `auth` with the node's last known users, and returns a task that keeps them up to
/// date indefinitely.
pub(crate) fn follow(auth: Arc<Auth>, store: UserStore) -> impl Future<Output = ()> {
    let store = Arc::new(store);
    auth.attach(store.clone());
    async move {
        tokio::join!(
            follow_states(&auth, &store),
            monitor_connectivity(&auth, &store),
            follow_secrets(&auth),
            admit_clients(&auth, &store)
        );
    }
}

async fn follow_states(auth: &Auth, store: &UserStore) {
    let mut states = store.cluster_view.cluster();
    states.mark_changed();
    while states.changed().await.is_ok() {
        let state = states.borrow_and_update().clone();
        auth.observe(state.as_deref());
    }
}

/// Forces all logins to be checked again when a password from a file expires.
async fn follow_secrets(auth: &Auth) {
    let mut known = Vec::new();
    loop {
        let valid: Vec<_> = auth.secrets.all().map(|(_, secret)| secret.digests()).collect();
        if valid != known {
            known = valid;
            auth.accounts.send_modify(|_| {});
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn monitor_connectivity(auth: &Auth, store: &UserStore) {
    let mut states = store.cluster_view.cluster();
    loop {
        while !(store.is_connected() && store.catch_up().await) {
            // Retry early if a state arrives, such as the first state of a new cluster.
            let _ = timeout(RETRY_INTERVAL, states.changed()).await;
        }
        auth.set_stale(false);
        info!("the users are up to date");

        let mut missed = 0;
        while missed < MISSED_CHECKS_MAX {
            sleep(CHECK_INTERVAL).await;
            missed = if store.is_connected() { 0 } else { missed + 1 };
        }
        auth.set_stale(true);
        warn!("this node is cut off from the cluster; only built-in users can log in");
    }
}

async fn admit_clients(auth: &Auth, store: &UserStore) {
    if store.state().is_some_and(|state| !state.users.is_empty()) {
        auth.wait_until_caught_up().await;
    }
    auth.started.cancel();
}
