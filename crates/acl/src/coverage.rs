//! What the patterns of a user cover, for requests that touch keys or channels without naming them.
//!
//! A statement about many keys is derived from the form of a pattern, never from trying some keys. Where the form
//! proves nothing, as for two patterns that cover a prefix only together, the answer is no.

use std::iter::once;

use flin_data::read::{matches, matches_all_under};

use crate::selector::{Selector, without_shard};
use crate::user::User;

impl User {
    /// Whether it may `GET` every key that begins with `prefix`.
    pub fn reads_all_under(&self, prefix: &[u8]) -> bool {
        self.all_selectors().any(|selector| selector.reads_all_under(prefix))
    }

    /// Whether it may learn the name `key`: some pattern matches it, or the queue or topic of which it is a shard.
    pub fn sees_key(&self, key: &[u8]) -> bool {
        let is_matched = |name| self.key_globs().any(|glob| glob == b"*" || matches(glob, name));
        is_matched(key) || without_shard(key).is_some_and(is_matched)
    }

    /// Whether it sees every key that begins with `prefix`.
    pub fn sees_all_under(&self, prefix: &[u8]) -> bool {
        self.key_globs().any(|glob| matches_all_under(glob, prefix))
    }

    /// Whether it may learn that keys begin with `prefix`: it sees them all, or one of its patterns begins with it.
    pub fn sees_prefix(&self, prefix: &[u8]) -> bool {
        self.sees_all_under(prefix)
            || self.key_globs().any(|glob| literal_prefix(glob).starts_with(prefix))
    }

    /// Where a walk in the order of names goes on from `from`, so that it skips only keys that this user does not
    /// see. `None` if it sees no further key.
    pub fn next_visible<'a>(&'a self, from: &'a [u8]) -> Option<&'a [u8]> {
        let prefixes = self.key_globs().map(literal_prefix);
        let ahead = prefixes.filter(|prefix| *prefix > from || from.starts_with(prefix));
        ahead.min().map(|prefix| prefix.max(from))
    }

    /// Whether some pattern matches `channel`.
    pub fn sees_channel(&self, channel: &[u8]) -> bool {
        self.channel_globs().any(|glob| matches(glob, channel))
    }

    /// Whether it sees every channel.
    pub fn sees_all_channels(&self) -> bool {
        self.channel_globs().any(|glob| matches_all_under(glob, b""))
    }

    fn key_globs(&self) -> impl Iterator<Item = &[u8]> {
        self.all_selectors().flat_map(Selector::key_globs)
    }

    fn channel_globs(&self) -> impl Iterator<Item = &[u8]> {
        self.all_selectors().flat_map(Selector::channel_globs)
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        let (root, others) = self.selectors();
        once(root).chain(others)
    }
}

/// The bytes with which every match of `glob` begins.
fn literal_prefix(glob: &[u8]) -> &[u8] {
    &glob[..glob.iter().position(|byte| b"*?[\\".contains(byte)).unwrap_or(glob.len())]
}
