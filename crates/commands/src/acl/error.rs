//! Errors for invalid rules and denied requests. The messages match Redis's wording where Redis has
//! an equivalent error.

use bytes::Bytes;

/// The maximum total size of a user's rules, in bytes.
pub const RULES_BYTES_MAX: usize = 32 << 10;

/// The maximum number of bytes of a rule, key or channel that a message shows.
const SHOWN_BYTES_MAX: usize = 128;

/// The reason why a set of rules was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// One of the rules is invalid.
    #[error("Error in ACL SETUSER modifier '{rule}': {problem}")]
    Invalid {
        /// The rule, with any password removed.
        rule: String,
        /// The reason why the rule is invalid.
        problem: Problem,
    },
    /// A selector has no closing parenthesis.
    #[error("Unmatched parenthesis in acl selector starting at '{0}'.")]
    Unclosed(String),
    /// The rules exceed [`RULES_BYTES_MAX`].
    #[error("The rules of a user can have at most {RULES_BYTES_MAX} bytes; use wider patterns")]
    TooLong,
}

/// The reason why a single rule is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The text cannot be parsed as a rule.
    #[error("Syntax error")]
    Syntax,
    /// The rule cannot be displayed as part of a line of text.
    #[error("Rules are UTF-8 without spaces and control characters; '?' matches any byte")]
    NotText,
    /// No command or category has this name.
    #[error("Unknown command or category name in ACL")]
    UnknownCommand,
    /// No role has this name.
    #[error("Unknown role; the roles are read, write and admin")]
    UnknownRole,
    /// A pattern for `keys` or `channels` has no effect, because all of them are already allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'all{0}' flag) is not valid and does not \
         have any effect. Try 'reset{0}' to start with an empty list of patterns"
    )]
    PatternAfterAll(&'static str),
    /// The user does not have this password.
    #[error("The password you are trying to remove from the user does not exist")]
    UnknownPassword,
    /// The password hash is not a valid SHA-256 hash.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal \
         characters"
    )]
    BadHash,
}

/// The command, key or channel that a user was denied access to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// A command, such as `get` or `config|set`.
    #[error("no permissions to run the '{0}' command")]
    Command(&'static str),
    /// A key, queue or topic.
    #[error("no permissions to access the '{}' key", shown(.0))]
    Key(Bytes),
    /// A flush that would remove keys that the user may not write.
    #[error("no permissions to write all keys, which the '{0}' command needs")]
    AllKeys(&'static str),
    /// A channel or channel pattern.
    #[error("no permissions to access the '{}' channel", shown(.0))]
    Channel(Bytes),
}

impl Denial {
    /// Returns the kind of denial: `command`, `key` or `channel`.
    pub fn reason(&self) -> &'static str {
        match self {
            Denial::Command(_) => "command",
            Denial::Key(_) | Denial::AllKeys(_) => "key",
            Denial::Channel(_) => "channel",
        }
    }

    /// Returns the name of the denied command, key or channel, truncated for logging.
    pub fn object(&self) -> String {
        match self {
            Denial::Command(name) => (*name).to_owned(),
            Denial::AllKeys(_) => "*".to_owned(),
            Denial::Key(name) | Denial::Channel(name) => shown(name),
        }
    }
}

/// Truncates a name and converts it to text that can be included in a single-line message.
pub fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(SHOWN_BYTES_MAX)]).replace(char::is_control, " ")
}

/// Returns a rule for display, cut off at the point where a password could begin.
pub(super) fn redacted(rule: &[u8]) -> String {
    match rule.iter().position(|byte| b"<>#!".contains(byte)) {
        Some(sign) => shown(&rule[..=sign]) + "...",
        None => shown(rule),
    }
}
