//! This node's view of the users, both the users in the cluster state and the built-in users.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_commands::acl::{PasswordHash, User};
use flin_meta::{ClusterState, StoredUser};
use tracing::error;

use crate::settings::{Secret, Secrets};

/// The user for clients that do not supply a user name.
pub(crate) const DEFAULT_USER: &str = "default";
const OPERATOR_USER: &str = "flin-operator";
const METRICS_USER: &str = "flin-metrics";

/// The users that cannot be changed and are not listed.
pub(super) const RESERVED_USERS: [&str; 2] = [OPERATOR_USER, METRICS_USER];

/// A user together with its name.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) name: String,
    pub(crate) user: User,
    /// The stored user that this account was built from. `None` for a built-in user that has never
    /// been changed.
    stored: Option<StoredUser>,
    /// The password that [`PasswordHash::EXTERNAL`] stands for.
    secret: Option<Secret>,
}

impl Account {
    /// Builds the account called `name`. Returns `None` if the user is neither stored nor built in.
    pub(super) fn new(name: &str, stored: Option<&StoredUser>, secrets: &Secrets) -> Option<Self> {
        const EVERYTHING: &[&str] = &["on", "nopass", "~*", "&*", "+@all"];
        let (rules, secret): (&[&str], _) = match name {
            DEFAULT_USER => (EVERYTHING, secrets.client_password.clone()),
            OPERATOR_USER => (EVERYTHING, Some(secrets.operator_password.clone()?)),
            METRICS_USER => (&["on", "nopass", "+info"], Some(secrets.metrics_password.clone()?)),
            _ if stored.is_some() => (&[], None),
            _ => return None,
        };

        let parsed = match stored {
            Some(stored) => User::default().with(&stored.rules),
            None => User::default().with(rules),
        };
        let mut user = parsed.unwrap_or_else(|error| {
            error!(
                user = name,
                %error,
                "this version cannot read a user's rules, so the user is disabled on this node"
            );
            User::default()
        });

        // If the node has a password file, no rule can make the user passwordless.
        if secret.is_some() && !user.needs_password() {
            user.add_password(PasswordHash::EXTERNAL);
        }
        Some(Account { name: name.to_owned(), user, stored: stored.cloned(), secret })
    }

    /// Returns the user's manager, or an empty string if the user is unmanaged.
    pub(crate) fn managed_by(&self) -> &str {
        self.stored.as_ref().map_or("", |stored| &stored.managed_by)
    }

    /// Returns whether `password` is valid according to the user's rules or its password file.
    pub(super) fn accepts(&self, password: PasswordHash) -> bool {
        let is_in_file = |secret: &Secret| secret.matches_digest(password.as_bytes());
        self.user.accepts(password)
            || (self.secret.as_ref().is_some_and(is_in_file)
                && self.user.accepts(PasswordHash::EXTERNAL))
    }
}

/// All users at one revision of the cluster state.
#[derive(Debug)]
pub(super) struct Accounts {
    revision: u64,
    pub(super) by_name: BTreeMap<String, Arc<Account>>,
    /// Whether the node may have missed changes to users.
    pub(super) is_stale: bool,
}

impl Accounts {
    /// Creates the accounts for the built-in users.
    pub(super) fn new(secrets: &Secrets) -> Self {
        let mut accounts = Accounts { revision: 0, by_name: BTreeMap::new(), is_stale: true };
        accounts.update(&BTreeMap::new(), secrets);
        accounts
    }

    /// Adopts the users in `state` if it is newer. Returns whether any user changed.
    pub(super) fn advance(&mut self, state: &ClusterState, secrets: &Secrets) -> bool {
        if state.revision <= self.revision {
            return false;
        }
        self.revision = state.revision;
        self.update(&state.users, secrets)
    }

    fn update(&mut self, users: &BTreeMap<String, StoredUser>, secrets: &Secrets) -> bool {
        let count = self.by_name.len();
        self.by_name.retain(|name, account| account.stored.as_ref() == users.get(name));
        let unchanged = self.by_name.len();
        for name in users.keys().map(String::as_str).chain([DEFAULT_USER]).chain(RESERVED_USERS) {
            if !self.by_name.contains_key(name)
                && let Some(account) = Account::new(name, users.get(name), secrets)
            {
                self.by_name.insert(name.to_owned(), Arc::new(account));
            }
        }
        unchanged < count.max(self.by_name.len())
    }

    /// Returns whether `name` is locked out until the node is up to date. Built-in users are
    /// exempt, because they are needed to repair the cluster.
    pub(super) fn is_suspended(&self, name: &str) -> bool {
        self.is_stale
            && name != DEFAULT_USER
            && !RESERVED_USERS.contains(&name)
            && self.by_name.values().any(|account| account.stored.is_some())
    }
}
