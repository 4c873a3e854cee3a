//! Edits users. The node applies the rules, and the meta group stores the result unless the user
//! has changed in the meantime.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::acl::{RuleError, User};
use flin_data::operation::Refusal;
use flin_groups::routing::cluster_view::UPGRADING;
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::roles::ClusterRole;
use flin_meta::{Change, ClusterState, Rejected, StoredUser};
use flin_storage::ids::FeatureLevel;

use super::accounts::{Account, DEFAULT_USER, RESERVED_USERS};
use super::audit::Kind;
use super::login::Login;
use super::store::UserStore;

const NAME_BYTES_MAX: usize = 256;
/// The maximum number of attempts at an edit that keeps conflicting with concurrent edits.
const ATTEMPTS_MAX: usize = 32;
/// The rules that need feature level 6. Older nodes cannot read them, and would disable the user.
const RULES_OF_LEVEL_6: [&str; 3] = ["unordered", "+client|unordered", "-client|unordered"];

const STANDBY_COPIES_USERS: &str =
    "this cluster is a standby, and copies its users from its source: change them there";

/// The party on whose behalf a user is changed. The default is an administrator.
#[derive(Clone, Copy, Default)]
pub(crate) struct Author<'a> {
    /// The user's manager, or an empty string.
    pub(crate) manager: &'a str,
    /// Whether a restore or a standby's follower process is copying the user from a backup.
    pub(crate) is_backup_tool: bool,
}

/// A change to a user.
pub(crate) enum Edit {
    /// Applies rules to a user, creating the user if it does not exist.
    Set(Vec<Bytes>),
    /// Applies rules to an existing user.
    Update(Vec<Bytes>),
    Delete,
}

/// The reason that a user was not changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditError {
    #[error(
        "Usernames can't contain spaces or control characters, and are 1 to {NAME_BYTES_MAX} bytes \
         of UTF-8"
    )]
    BadName,
    #[error("The user '{0}' is built in and cannot be changed; choose another name")]
    Reserved(String),
    /// Without its stored rules, `default` would be enabled and have all permissions.
    #[error("The 'default' user cannot be removed")]
    DeletesDefault,
    #[error(transparent)]
    Rule(#[from] RuleError),
    #[error("User '{0}' not found")]
    NotFound(String),
    #[error("The user '{name}' is managed by {manager}; change it there")]
    Managed { name: String, manager: String },
    #[error("The rule '{0}' is not available until the upgrade to Flin 0.6.0 is finalized")]
    NotFinalized(&'static str),
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The result of an [`Edit`].
pub(crate) struct Edited {
    pub(crate) has_changed: bool,
    pub(crate) account: Option<Account>,
}

impl Login {
    /// Changes a user cluster-wide on behalf of `author`. The caller must already have checked the
    /// client's permission to do so.
    pub(crate) async fn edit_user(
        &self,
        name: &[u8],
        author: Author<'_>,
        edit: &Edit,
    ) -> Result<Edited, EditError> {
        let name = parse_name(name)?;
        if name == DEFAULT_USER && matches!(edit, Edit::Delete) {
            return Err(EditError::DeletesDefault);
        }

        for _ in 0..ATTEMPTS_MAX {
            if let Some(edited) = self.try_edit(name, author, edit).await? {
                // Wait until the users are current, because a newly started node would otherwise
                // reject the client's next login.
                self.auth.wait_until_caught_up().await;
                return Ok(edited);
            }
        }
        Err(RequestError::TryLater(Rejected::UserChanged.to_string()).into())
    }

    /// Makes one attempt at the edit. Returns `None` if a concurrent change won the race.
    async fn try_edit(
        &self,
        name: &str,
        author: Author<'_>,
        edit: &Edit,
    ) -> Result<Option<Edited>, EditError> {
        let (store, state) = self.writable_store()?;

        // A manager applies its users to each cluster itself.
        if author.manager.is_empty() {
            // A follower process of 0.5.0 does not identify itself, and `default` keeps its own
            // passwords in a standby.
            let suits_standby = author.is_backup_tool
                || !state.allows(FeatureLevel::SIXTH)
                || (name == DEFAULT_USER && edit.changes_only_passwords());
            check_role(store.router.role().role, suits_standby)?;
        }

        let account = |stored| Account::new(name, stored, &self.auth.secrets);
        let expected = state.users.get(name);
        let user = edit.apply(name, author.manager, account(expected))?;
        if !state.allows(FeatureLevel::SIXTH)
            && let Some(rule) = user.as_ref().and_then(rule_of_level_6)
        {
            return Err(EditError::NotFinalized(rule));
        }

        let edited =
            Edited { has_changed: user.as_ref() != expected, account: account(user.as_ref()) };
        // Commit the change even if it appears to have no effect, because this node's state may be
        // stale.
        let change = Change::SetUser { name: name.to_owned(), expected: expected.cloned(), user };
        let committed = store.commit(change, edited.has_changed).await;
        if committed == Err(RequestError::Refused(Rejected::UserChanged.to_string())) {
            store.fetch().await;
            return Ok(None);
        }

        match &committed {
            Ok(()) if edited.has_changed => self.record_change(name, &edited, ""),
            Err(RequestError::Unknown(_)) => {
                self.record_change(name, &edited, " (outcome unknown)")
            }
            _ => {}
        }
        committed?;
        Ok(Some(edited))
    }

    fn writable_store(&self) -> Result<(&UserStore, Arc<ClusterState>), RequestError> {
        let known = self.auth.store.get().and_then(|store| Some((&**store, store.state()?)));
        match known.filter(|(_, state)| state.formed) {
            None => Err(RequestError::TryLater(Rejected::NotFormed.to_string())),
            Some((_, state)) if !state.allows(FeatureLevel::OLDEST_SERVED) => {
                Err(RequestError::TryLater(UPGRADING.into()))
            }
            Some(known) => Ok(known),
        }
    }

    fn record_change(&self, name: &str, edited: &Edited, remark: &str) {
        let Some(Account { user, .. }) = &edited.account else {
            return self.record(Kind::UserChanged, &format!("delete {name}{remark}"), "");
        };
        let flags = user.flags().join(" ");
        let permissions = user.permissions().join(" ");
        let detail = format!("{flags} passwords={} {permissions}", user.passwords().len());
        self.record(Kind::UserChanged, &format!("set {name}{remark}"), &detail);
    }
}

impl Edit {
    fn changes_only_passwords(&self) -> bool {
        let (Edit::Set(rules) | Edit::Update(rules)) = self else { return false };
        rules.iter().all(|rule| {
            matches!(rule.first(), Some(b'>' | b'<' | b'#' | b'!'))
                || rule.eq_ignore_ascii_case(b"resetpass")
        })
    }

    /// Returns the user to store after this edit, or `None` if the user is deleted.
    fn apply(
        &self,
        name: &str,
        manager: &str,
        current: Option<Account>,
    ) -> Result<Option<StoredUser>, EditError> {
        let owner = current.as_ref().map_or("", Account::managed_by);
        let takes_over = !manager.is_empty() && !matches!(self, Edit::Delete);
        if !owner.is_empty() && owner != manager && !takes_over {
            return Err(EditError::Managed { name: name.to_owned(), manager: owner.to_owned() });
        }

        let user = match (self, current) {
            (Edit::Delete, _) => return Ok(None),
            (Edit::Update(_), None) => return Err(EditError::NotFound(name.to_owned())),
            (Edit::Set(rules), None) => User::default().with(rules)?,
            (Edit::Set(rules) | Edit::Update(rules), Some(current)) => current.user.with(rules)?,
        };
        Ok(Some(StoredUser { rules: user.rules(), managed_by: manager.to_owned() }))
    }
}

/// Rejects a change that would be lost. The successor of a demoted cluster may never receive it,
/// and a standby overwrites its users with its source's users.
fn check_role(role: ClusterRole, suits_standby: bool) -> Result<(), RequestError> {
    match role {
        ClusterRole::Demoted { .. } => Err(RequestError::TryLater(Refusal::Demoted.to_string())),
        ClusterRole::Standby if !suits_standby => {
            Err(RequestError::TryLater(STANDBY_COPIES_USERS.into()))
        }
        _ => Ok(()),
    }
}

/// Returns one of the [`RULES_OF_LEVEL_6`] that `user` has, either directly or in a selector.
fn rule_of_level_6(user: &StoredUser) -> Option<&'static str> {
    let words = user.rules.iter().flat_map(|rule| rule.trim_matches(['(', ')']).split(' '));
    RULES_OF_LEVEL_6.into_iter().find(|rule| words.clone().any(|word| word == *rule))
}

fn parse_name(name: &[u8]) -> Result<&str, EditError> {
    let is_visible = |name: &str| !name.contains(|c: char| c.is_whitespace() || c.is_control());
    match str::from_utf8(name) {
        Ok(name) if RESERVED_USERS.contains(&name) => Err(EditError::Reserved(name.to_owned())),
        Ok(name) if (1..=NAME_BYTES_MAX).contains(&name.len()) && is_visible(name) => Ok(name),
        _ => Err(EditError::BadName),
    }
}
