//! Users, with their credentials and permissions.

use std::iter::once;

use bytes::Bytes;
use flin_data::read::{matches, matches_all_under};

use crate::acl::catalog::CommandInfo;
use crate::acl::error::{Denial, Problem, RULES_BYTES_MAX, RuleError, redacted};
use crate::acl::password::PasswordHash;
use crate::acl::selector::{Selector, without_shard};

/// A user's passwords and permissions. A new user is disabled and has no permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    is_enabled: bool,
    /// The valid passwords, or `None` if any password is accepted.
    passwords: Option<Vec<PasswordHash>>,
    /// The selector built from the rules outside of parentheses.
    root: Selector,
    selectors: Vec<Selector>,
    /// Whether `root` allows everything, in which case requests do not need to be checked.
    is_unrestricted: bool,
    is_unordered: bool,
}

impl Default for User {
    fn default() -> Self {
        User {
            is_enabled: false,
            passwords: Some(Vec::new()),
            root: Selector::new(),
            selectors: Vec::new(),
            is_unrestricted: false,
            is_unordered: false,
        }
    }
}

impl User {
    /// Applies `rules`, which are the arguments of `ACL SETUSER`, and returns the resulting user. A
    /// selector can be given as one argument or span several.
    ///
    /// # Errors
    /// Returns an error for the first invalid rule.
    pub fn with(mut self, rules: &[impl AsRef<[u8]>]) -> Result<User, RuleError> {
        check_length(rules)?;

        let mut rules = rules.iter().map(AsRef::as_ref);
        while let Some(first) = rules.next() {
            let mut rule = first.to_vec();
            while rule.starts_with(b"(") && !rule.ends_with(b")") {
                rule.push(b' ');
                rule.extend(rules.next().ok_or_else(|| RuleError::Unclosed(redacted(first)))?);
            }
            self.apply(&rule)
                .map_err(|problem| RuleError::Invalid { rule: redacted(&rule), problem })?;
        }

        check_length(&self.rules())?;
        self.is_unrestricted = self.root.allows_everything();
        Ok(self)
    }

    fn apply(&mut self, rule: &[u8]) -> Result<(), Problem> {
        match (rule.to_ascii_lowercase().as_slice(), rule) {
            // RESTORE always validates its payload.
            (b"" | b"sanitize-payload" | b"skip-sanitize-payload", _) => {}
            (b"on", _) => self.is_enabled = true,
            (b"off", _) => self.is_enabled = false,
            (b"unordered", _) => self.is_unordered = true,
            (b"ordered", _) => self.is_unordered = false,
            (b"nopass", _) => self.passwords = None,
            (b"resetpass", _) => self.passwords = Some(Vec::new()),
            (b"clearselectors", _) => self.selectors.clear(),
            (b"reset", _) => *self = User::default(),
            (_, [b'>', password @ ..]) => self.add_password(PasswordHash::of(password)),
            (_, [b'#', digits @ ..]) => self.add_password(PasswordHash::parse(digits)?),
            (_, [b'<', password @ ..]) => self.remove_password(PasswordHash::of(password))?,
            (_, [b'!', digits @ ..]) => self.remove_password(PasswordHash::parse(digits)?)?,
            (_, [b'(', rules @ .., b')']) => self.add_selector(rules)?,
            _ => self.root.apply(rule)?,
        }
        Ok(())
    }

    /// Adds a valid password and clears `nopass`.
    pub fn add_password(&mut self, hash: PasswordHash) {
        let passwords = self.passwords.get_or_insert_default();
        if !passwords.contains(&hash) {
            passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), Problem> {
        let passwords = self.passwords.as_mut().filter(|passwords| passwords.contains(&hash));
        passwords.ok_or(Problem::UnknownPassword)?.retain(|known| *known != hash);
        Ok(())
    }

    fn add_selector(&mut self, rules: &[u8]) -> Result<(), Problem> {
        let mut selector = Selector::new();
        for rule in rules.split(u8::is_ascii_whitespace).filter(|rule| !rule.is_empty()) {
            selector.apply(rule)?;
        }
        self.selectors.push(selector);
        Ok(())
    }

    /// Returns the rules that would recreate this user, with hashes in place of passwords.
    pub fn rules(&self) -> Vec<String> {
        let flags = self.flags().into_iter().map(str::to_owned);
        let passwords = self.passwords().iter().map(|hash| format!("#{hash}"));
        flags.chain(passwords).chain(self.permissions()).collect()
    }

    /// Returns the user's command, key and channel rules.
    pub fn permissions(&self) -> Vec<String> {
        let selectors =
            self.selectors.iter().map(|selector| format!("({})", selector.rules().join(" ")));
        self.root.rules().into_iter().chain(selectors).collect()
    }

    /// Returns `on` or `off`, followed by `nopass` and `unordered` if they are set.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        if !self.needs_password() {
            flags.push("nopass");
        }
        if self.is_unordered {
            flags.push("unordered");
        }
        flags
    }

    /// Returns the root selector (the rules outside of parentheses) and the additional selectors.
    pub fn selectors(&self) -> (&Selector, &[Selector]) {
        (&self.root, &self.selectors)
    }

    /// Returns whether the user may log in.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns whether the commands of this user's pipelines may run concurrently if they are for
    /// different Raft groups. A connection can override this with `CLIENT UNORDERED`.
    pub fn is_unordered(&self) -> bool {
        self.is_unordered
    }

    /// Returns whether the user needs a password, which is the case unless `nopass` is set.
    pub fn needs_password(&self) -> bool {
        self.passwords.is_some()
    }

    /// Returns the hashes of the user's valid passwords.
    pub fn passwords(&self) -> &[PasswordHash] {
        self.passwords.as_deref().unwrap_or_default()
    }

    /// Returns whether the user can log in with this password.
    pub fn accepts(&self, password: PasswordHash) -> bool {
        self.is_enabled && self.passwords.as_ref().is_none_or(|valid| valid.contains(&password))
    }

    /// Checks whether the user may run a request, which begins with the command name.
    ///
    /// # Errors
    /// If no selector allows the request, returns the denial from the selector that allowed the
    /// most arguments.
    #[inline]
    pub fn check(&self, request: &[Bytes]) -> Result<(), Denial> {
        if self.is_unrestricted { Ok(()) } else { self.denial(request).map_or(Ok(()), Err) }
    }

    fn denial(&self, request: &[Bytes]) -> Option<Denial> {
        let Some(command) = CommandInfo::of(request) else {
            return Some(Denial::Command("unknown"));
        };
        let mut furthest = self.root.denial(command, request)?;
        for selector in &self.selectors {
            let denial = selector.denial(command, request)?;
            furthest = std::cmp::max_by_key(furthest, denial, |(position, _)| *position);
        }
        Some(furthest.1)
    }
}

fn check_length(rules: &[impl AsRef<[u8]>]) -> Result<(), RuleError> {
    let bytes: usize = rules.iter().map(|rule| rule.as_ref().len() + 1).sum();
    if bytes > RULES_BYTES_MAX { Err(RuleError::TooLong) } else { Ok(()) }
}

/// Queries about what the user's patterns cover, for requests that access keys or channels without
/// naming them.
///
/// An answer about many keys is always derived from the structure of a pattern, never from testing
/// sample keys. If the structure proves nothing, the answer is no. This happens, for example, when
/// two patterns only cover a prefix in combination.
impl User {
    /// Returns whether the user may `GET` every key that begins with `prefix`.
    pub fn reads_all_under(&self, prefix: &[u8]) -> bool {
        self.all_selectors().any(|selector| selector.reads_all_under(prefix))
    }

    /// Returns whether the user may see the name `key`. This requires a pattern that matches the
    /// key or, if the key is a shard, its queue or topic.
    pub fn sees_key(&self, key: &[u8]) -> bool {
        let is_matched = |name| self.key_globs().any(|glob| glob == b"*" || matches(glob, name));
        is_matched(key) || without_shard(key).is_some_and(is_matched)
    }

    /// Returns whether the user may see every key that begins with `prefix`.
    pub fn sees_all_under(&self, prefix: &[u8]) -> bool {
        self.key_globs().any(|glob| matches_all_under(glob, prefix))
    }

    /// Returns whether the user may know that keys with this `prefix` exist. This is the case if
    /// the user may see all such keys, or if one of the user's patterns begins with `prefix`.
    pub fn sees_prefix(&self, prefix: &[u8]) -> bool {
        self.sees_all_under(prefix)
            || self.key_globs().any(|glob| literal_prefix(glob).starts_with(prefix))
    }

    /// Returns the name at or after `from` where an ordered scan should continue, skipping only
    /// keys that the user may not see. Returns `None` if the user cannot see any further keys.
    pub fn next_visible<'a>(&'a self, from: &'a [u8]) -> Option<&'a [u8]> {
        let prefixes = self.key_globs().map(literal_prefix);
        let ahead = prefixes.filter(|prefix| *prefix > from || from.starts_with(prefix));
        ahead.min().map(|prefix| prefix.max(from))
    }

    /// Returns whether any of the user's patterns matches `channel`.
    pub fn sees_channel(&self, channel: &[u8]) -> bool {
        self.channel_globs().any(|glob| matches(glob, channel))
    }

    /// Returns whether the user may see every channel.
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
        once(&self.root).chain(&self.selectors)
    }
}

/// Returns the literal prefix that every match of `glob` begins with.
fn literal_prefix(glob: &[u8]) -> &[u8] {
    &glob[..glob.iter().position(|byte| b"*?[\\".contains(byte)).unwrap_or(glob.len())]
}
