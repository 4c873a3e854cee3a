//! The `flin user` commands, which manage users and their permissions.

use std::io;
use std::path::PathBuf;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use clap::{Args, Subcommand};
use flin_proto::admin::users_client::UsersClient;
use flin_proto::admin::{self, DeleteUserRequest, ListUsersRequest, PutUserRequest};
use serde::Serialize;

use crate::connection::{Connection, read_password_file};
use crate::failure::{Failure, Result};
use crate::output::{
    Count, Format, Printable, columns, key_value_table, non_empty, or_none, print,
};

/// The subcommands of `flin user`.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// List all users
    List,
    /// Create a user and print its password
    Create(Create),
    /// Apply ACL rules to a user: flin user update shop -- -del '~cart:*'
    Update {
        /// The user
        name: String,
        /// The ACL rules to apply
        #[arg(required = true)]
        rules: Vec<String>,
    },
    /// Add a password to a user and print it
    Password {
        /// The user
        name: String,
        #[command(flatten)]
        password: NewPassword,
        /// Remove the user's other passwords, and close the connections that used them
        #[arg(long)]
        only: bool,
    },
    /// Delete a user and close its connections
    Delete {
        /// The user
        name: String,
        /// Delete a managed user whose manager no longer exists. Give the manager's name as shown
        /// by `list`
        #[arg(long, value_name = "MANAGER")]
        managed_by: Option<String>,
    },
}

/// The arguments for creating a user.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// The user
    name: String,
    /// The role, which determines the commands that the user may run
    #[arg(long, value_parser = ["read", "write", "admin"])]
    role: String,
    /// The keys, queues and topics that the user may access. Can be repeated
    #[arg(long, value_name = "PATTERN", default_value = "*")]
    keys: Vec<String>,
    /// The channels that the user may access. Can be repeated
    #[arg(long, value_name = "PATTERN", default_value = "*")]
    channels: Vec<String>,
    /// Additional ACL rules, separated by spaces
    #[arg(long, allow_hyphen_values = true)]
    rules: Vec<String>,
    #[command(flatten)]
    password: NewPassword,
}

/// The source of a new password.
#[derive(Debug, Args)]
pub(crate) struct NewPassword {
    /// Read the user's password from a file instead of generating one
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct User {
    name: String,
    enabled: bool,
    passwords: u32,
    managed_by: Option<String>,
    rules: String,
    /// The password, if one was just generated.
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<String>,
}

/// Runs `task` and prints its result.
///
/// # Errors
/// Fails on a connection error, or if the password file is unusable.
pub(crate) async fn run(connection: &Connection, format: Format, task: Task) -> Result<()> {
    let update = |name, rules| PutUserRequest { name, rules, update: true, ..Default::default() };
    match task {
        Task::List => print(&list(connection).await?, format),
        Task::Create(user) => print(&create(connection, user).await?, format),
        Task::Update { name, rules } => print(&put(connection, update(name, rules)).await?, format),
        Task::Password { name, password, only } => {
            let rules: Vec<_> = only.then(|| "resetpass".to_owned()).into_iter().collect();
            print(&password.put(connection, update(name, rules)).await?, format)
        }
        Task::Delete { name, managed_by } => {
            let managed_by = managed_by.unwrap_or_default();
            let request = DeleteUserRequest { name, managed_by, from_backup: false };
            let answer = UsersClient::new(connection.channel()).delete_user(request).await;
            let count = connection.answer(answer)?.deleted.into();
            print(&Count { count, thing: "user", done: "deleted" }, format)
        }
    }
}

async fn list(connection: &Connection) -> Result<Vec<User>> {
    let answer = UsersClient::new(connection.channel()).list_users(ListUsersRequest {}).await;
    Ok(connection.answer(answer)?.users.into_iter().map(User::from).collect())
}

async fn create(connection: &Connection, user: Create) -> Result<User> {
    let Create { name, role, keys, channels, rules, password } = user;
    if list(connection).await?.iter().any(|user| user.name == name) {
        return Err(Failure::Refused(format!(
            "the user {name} already exists\nchange it with `flin user update`"
        )));
    }
    let request = PutUserRequest { name, role, keys, channels, rules, ..Default::default() };
    password.put(connection, request).await
}

async fn put(connection: &Connection, request: PutUserRequest) -> Result<User> {
    let answer = UsersClient::new(connection.channel()).put_user(request).await;
    connection.answer(answer).map(User::from)
}

impl NewPassword {
    /// Sends `request` with this password appended as its last rule.
    async fn put(self, connection: &Connection, mut request: PutUserRequest) -> Result<User> {
        let password =
            self.new_password_file.as_deref().map_or_else(generate, read_password_file)?;
        request.rules.push(format!(">{password}"));
        let password = self.new_password_file.is_none().then_some(password);
        Ok(User { password, ..put(connection, request).await? })
    }
}

/// Generates a password from 240 random bits. It needs no quoting in a URL or a shell.
fn generate() -> Result<String> {
    let mut random = [0; 30];
    getrandom::fill(&mut random).map_err(|error| Failure::Input {
        name: "random bytes".to_owned(),
        source: io::Error::other(error.to_string()),
    })?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(random))
}

impl From<admin::User> for User {
    fn from(user: admin::User) -> User {
        let admin::User { name, enabled, rules, passwords, managed_by } = user;
        User { name, enabled, passwords, managed_by: non_empty(managed_by), rules, password: None }
    }
}

impl User {
    fn cells(&self) -> Vec<String> {
        let state = if self.enabled { "on" } else { "off" }.to_owned();
        let manager = or_none(self.managed_by.as_ref());
        vec![self.name.clone(), state, self.passwords.to_string(), manager, self.rules.clone()]
    }
}

impl Printable for User {
    fn table(&self) -> String {
        let names = ["user", "state", "passwords", "managed by", "rules", "new password"];
        let cells = self.cells().into_iter().chain(self.password.clone());
        key_value_table(&names.into_iter().zip(cells).collect::<Vec<_>>())
    }
}

impl Printable for Vec<User> {
    fn table(&self) -> String {
        let names = ["USER", "STATE", "PASSWORDS", "MANAGED BY", "RULES"];
        columns(&names, &["PASSWORDS"], self.iter().map(User::cells))
    }
}
