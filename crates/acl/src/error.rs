//! Why a rule is invalid, and why a request is not allowed. The words are those of Redis where it
//! has some.

use bytes::Bytes;

/// The most bytes of the rules of one user.
pub const RULES_BYTES_MAX: usize = 32 << 10;

/// How much of a rule, key or channel a message shows.
const SHOWN_BYTES_MAX: usize = 128;

/// Why rules were not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// One of them is wrong.
    #[error("Error in ACL SETUSER modifier '{rule}': {problem}")]
    Invalid {
        /// The rule, without a password.
        rule: String,
        /// What is wrong.
        problem: Problem,
    },
    /// A selector does not end.
    #[error("Unmatched parenthesis in acl selector starting at '{0}'.")]
    Unclosed(String),
    /// They exceed [`RULES_BYTES_MAX`].
    #[error("The rules of a user can have at most {RULES_BYTES_MAX} bytes; use wider patterns")]
    TooLong,
}

/// What is wrong with a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// It is no rule.
    #[error("Syntax error")]
    Syntax,
    /// It could not be shown in a line of text.
    #[error("Rules are UTF-8 without spaces and control characters; '?' matches any byte")]
    NotText,
    /// No command or category has this name.
    #[error("Unknown command or category name in ACL")]
    UnknownCommand,
    /// No role has this name.
    #[error("Unknown role; the roles are read, write and admin")]
    UnknownRole,
    /// A pattern of `keys` or `channels` would not restrict them.
    #[error(
        "Adding a pattern after the * pattern (or the 'all{0}' flag) is not valid and does not \
         have any effect. Try 'reset{0}' to start with an empty list of patterns"
    )]
    PatternAfterAll(&'static str),
    /// The user does not have this password.
    #[error("The password you are trying to remove from the user does not exist")]
    UnknownPassword,
    /// It is no SHA-256.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal \
         characters"
    )]
    BadHash,
}

/// What a user has no permission for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// A command, such as `get` or `config|set`.
    #[error("no permissions to run the '{0}' command")]
    Command(&'static str),
    /// A key, queue or topic.
    #[error("no permissions to access the '{}' key", shown(.0))]
    Key(Bytes),
    /// Some of the keys that a flush would remove.
    #[error("no permissions to write all keys, which the '{0}' command needs")]
    AllKeys(&'static str),
    /// A channel, or a pattern of channels.
    #[error("no permissions to access the '{}' channel", shown(.0))]
    Channel(Bytes),
}

impl Denial {
    /// `command`, `key` or `channel`.
    pub fn reason(&self) -> &'static str {
        match self {
            Denial::Command(_) => "command",
            Denial::Key(_) | Denial::AllKeys(_) => "key",
            Denial::Channel(_) => "channel",
        }
    }

    /// The name of that command, key or channel, shortened for a log.
    pub fn object(&self) -> String {
        match self {
            Denial::Command(name) => (*name).to_owned(),
            Denial::AllKeys(_) => "*".to_owned(),
            Denial::Key(name) | Denial::Channel(name) => shown(name),
        }
    }
}

/// The beginning of a name, as text for one line of a message.
pub fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(SHOWN_BYTES_MAX)]).replace(char::is_control, " ")
}

/// A rule up to where a password may begin.
pub(crate) fn redacted(rule: &[u8]) -> String {
    match rule.iter().position(|byte| b"<>#!".contains(byte)) {
        Some(sign) => shown(&rule[..=sign]) + "...",
        None => shown(rule),
    }
}
