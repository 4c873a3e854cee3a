//! The context of a user's API call, and its permission checks.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::catalog::{Row, Snapshot};
use super::error::{ApiError, ApiResult};
use super::text::{Text, text};
use super::{Console, shards};
use crate::api::auth::{Login, RequestContext};

/// An API call's console and authenticated user.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) console: Arc<Console>,
    pub(super) login: Login,
    /// Whether the user presented no credentials because none are required.
    pub(super) is_anonymous: bool,
}

/// The key, queue or topic that a call operates on.
#[derive(Clone, Deserialize)]
pub(super) struct Target {
    #[serde(default)]
    pub(super) database: i64,
    pub(super) name: Text,
}

/// A queue or topic whose data is to be destroyed.
#[derive(Deserialize)]
pub(super) struct ConfirmedTarget {
    #[serde(flatten)]
    target: Target,
    /// The target's name, retyped by the user.
    confirmation: Text,
}

/// The parameters that select a page of a list.
#[derive(Deserialize)]
pub(super) struct Listing {
    /// A substring that the listed names must contain.
    #[serde(default)]
    filter: Text,
    #[serde(default)]
    offset: usize,
}

impl Call {
    /// Checks that the user may send the command that consists of `words`.
    pub(super) fn check(&self, words: &[&[u8]]) -> ApiResult<()> {
        let action = String::from_utf8_lossy(words[0]);
        let request = request(words);
        Ok(self.login.authorize_action(&action, &request, RequestContext::TopLevel)?)
    }

    /// Checks that the user may run one of `commands`, at least on some keys. The error names the
    /// first.
    pub(super) fn check_any(&self, commands: &[&[&[u8]]]) -> ApiResult<()> {
        if commands.iter().any(|words| self.allows(words)) {
            Ok(())
        } else {
            self.check(commands[0])
        }
    }

    /// Checks permission like [`Call::check`], but does not record a denial.
    pub(super) fn allows(&self, words: &[&[u8]]) -> bool {
        self.login.allows(&request(words))
    }

    /// Returns the stored key of `target`, if the user may run `command` on it.
    pub(super) fn key_for(&self, command: &str, target: &Target) -> ApiResult<Bytes> {
        self.check(&[command.as_bytes(), &target.name.0])?;
        self.stored_key(target)
    }

    /// Authorizes and audits a change to a whole queue or topic, and returns its stored key. A
    /// shard is rejected, because it must not differ from the other shards.
    pub(super) async fn key_to_change(&self, command: &str, target: &Target) -> ApiResult<Bytes> {
        let key = self.key_for(command, target)?;
        if let Some(parent) = shards::parent_name(&self.console.reader, &key).await? {
            return Err(ApiError::invalid(format!("this is a shard; change {parent} instead")));
        }
        self.audit(command, &target.name.0);
        Ok(key)
    }

    /// Works like [`Call::key_to_change`], and also checks the confirmation.
    pub(super) async fn key_to_destroy(
        &self,
        command: &str,
        ConfirmedTarget { target, confirmation }: ConfirmedTarget,
    ) -> ApiResult<Bytes> {
        if confirmation.0 != target.name.0 {
            self.key_for(command, &target)?;
            return Err(ApiError::invalid("that is not its name, so nothing was removed"));
        }
        self.key_to_change(command, &target).await
    }

    /// Returns a page of the catalog as JSON. An empty page says if the user's permissions may be
    /// the reason.
    pub(super) fn catalog_page<T: Serialize>(
        &self,
        snapshot: &Snapshot,
        rows: &[T],
        total: usize,
        mut gaps: Vec<String>,
    ) -> Value {
        if rows.is_empty() && !self.login.user().sees_all_under(b"") {
            gaps.push("Only the names that your permissions cover are listed.".to_owned());
        }
        let age_ms = snapshot.age_ms(self.console.reader.now_ms());
        json!({ "rows": rows, "total": total, "gaps": gaps, "ageMs": age_ms })
    }

    /// Returns the key in the form that its database stores, if the user may access that database.
    pub(super) fn stored_key(&self, target: &Target) -> ApiResult<Bytes> {
        let database = self.select(target.database)?;
        let key = database.key(&target.name.0);
        database.check(&key).map_err(ApiError::invalid)?;
        Ok(key)
    }

    /// Returns the database with the given number, applying the same checks as `SELECT`.
    pub(super) fn select(&self, number: i64) -> ApiResult<Database> {
        let unknown = || {
            ApiError::invalid(format!("the database must be between 0 and {}", Database::COUNT - 1))
        };
        let database = Database::new(number).ok_or_else(unknown)?;
        if database != Database::DEFAULT {
            self.check(&[b"select", number.to_string().as_bytes()])?;
        }
        Ok(database)
    }

    /// Writes a change to the audit log.
    pub(super) fn audit(&self, action: &str, name: &[u8]) {
        self.login.record_administration(action, &flin_commands::acl::shown(name));
    }
}

impl Listing {
    const ROWS: usize = 50;

    /// Returns the rows on the page and the total number of matching rows.
    pub(super) fn page<'r>(&self, rows: impl Iterator<Item = &'r Row>) -> (Vec<&'r Row>, usize) {
        let filter = text(&self.filter.0).to_lowercase();
        let matches = |name| filter.is_empty() || text(name).to_lowercase().contains(&filter);
        let rows: Vec<_> = rows.filter(|row| matches(&row.name)).collect();
        let total = rows.len();
        (rows.into_iter().skip(self.offset).take(Self::ROWS).collect(), total)
    }
}

fn request(words: &[&[u8]]) -> Vec<Bytes> {
    words.iter().copied().map(Bytes::copy_from_slice).collect()
}
