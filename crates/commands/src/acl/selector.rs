//! Selectors, which combine a set of commands with the keys and channels that they may use.

use bytes::Bytes;
use flin_data::operation::SHARDS_MAX;
use flin_data::read::{matches, matches_all_under};

use crate::acl::catalog::CommandInfo;
use crate::acl::command_rules::CommandRules;
use crate::acl::error::{Denial, Problem};
use crate::acl::keys::{KeyUse, keys_of, lookup_pattern, returns_values};
use crate::{CommandCategory, Flag};

/// A set of commands, and the keys and channels that they may use. A new selector allows nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    commands: CommandRules,
    keys: Vec<KeyPattern>,
    channels: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyPattern {
    glob: String,
    read: bool,
    write: bool,
}

impl Selector {
    pub(super) fn new() -> Self {
        Selector { commands: CommandRules::new(false), keys: Vec::new(), channels: Vec::new() }
    }

    pub(super) fn apply(&mut self, rule: &[u8]) -> Result<(), Problem> {
        let is_text = |rule: &&str| !rule.contains(|c: char| c == ' ' || c.is_control());
        let rule = str::from_utf8(rule).ok().filter(is_text).ok_or(Problem::NotText)?;
        match rule.to_ascii_lowercase().as_str() {
            "allkeys" | "~*" => self.keys = vec![KeyPattern::parse("~*")?],
            "allchannels" | "&*" => self.channels = vec!["*".to_owned()],
            "resetkeys" => self.keys.clear(),
            "resetchannels" => self.channels.clear(),
            _ if rule.starts_with(['~', '%']) => self.add_keys(KeyPattern::parse(rule)?)?,
            _ if rule.starts_with('&') => self.add_channels(&rule[1..])?,
            lower_case => self.commands.apply(lower_case)?,
        }
        Ok(())
    }

    fn add_keys(&mut self, pattern: KeyPattern) -> Result<(), Problem> {
        if self.allows_all_keys() {
            return Err(Problem::PatternAfterAll("keys"));
        }

        match self.keys.iter_mut().find(|known| known.glob == pattern.glob) {
            Some(known) => {
                known.read |= pattern.read;
                known.write |= pattern.write;
            }
            None => self.keys.push(pattern),
        }

        if self.allows_all_keys() {
            self.keys.retain(|pattern| pattern.glob == "*");
        }
        Ok(())
    }

    fn add_channels(&mut self, glob: &str) -> Result<(), Problem> {
        if self.channels == ["*"] {
            return Err(Problem::PatternAfterAll("channels"));
        }
        if !self.channels.iter().any(|known| known == glob) {
            self.channels.push(glob.to_owned());
        }
        Ok(())
    }

    /// Returns the selector's command rules.
    pub fn command_rules(&self) -> Vec<String> {
        self.commands.rules().to_vec()
    }

    /// Returns the selector's key rules.
    pub fn key_rules(&self) -> Vec<String> {
        self.keys.iter().map(KeyPattern::rule).collect()
    }

    /// Returns the selector's channel rules.
    pub fn channel_rules(&self) -> Vec<String> {
        self.channels.iter().map(|glob| format!("&{glob}")).collect()
    }

    pub(super) fn rules(&self) -> Vec<String> {
        let reset: Vec<_> =
            (self.channels != ["*"]).then(|| "resetchannels".to_owned()).into_iter().collect();
        [self.key_rules(), reset, self.channel_rules(), self.command_rules()].concat()
    }

    pub(super) fn allows_everything(&self) -> bool {
        self.commands.allows_all() && self.allows_all_keys() && self.channels == ["*"]
    }

    fn allows_all_keys(&self) -> bool {
        self.keys.iter().any(|pattern| pattern.glob == "*" && pattern.read && pattern.write)
    }

    fn writes_all_keys(&self) -> bool {
        self.keys.iter().any(|pattern| pattern.write && pattern.covers(b""))
    }

    /// Returns whether the selector allows `GET` on every key that begins with `prefix`.
    pub(super) fn reads_all_under(&self, prefix: &[u8]) -> bool {
        let request = [Bytes::from_static(b"get")];
        CommandInfo::of(&request).is_some_and(|get| self.commands.allows(get, &request))
            && self.keys.iter().any(|pattern| pattern.read && pattern.covers(prefix))
    }

    /// Returns the selector's key patterns, regardless of the permissions that they grant.
    pub(super) fn key_globs(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|pattern| pattern.glob.as_bytes())
    }

    /// Returns the selector's channel patterns.
    pub(super) fn channel_globs(&self) -> impl Iterator<Item = &[u8]> {
        self.channels.iter().map(String::as_bytes)
    }

    /// Returns the position of the first argument of `request` that is not allowed, along with the
    /// denial.
    pub(super) fn denial(
        &self,
        command: &'static CommandInfo,
        request: &[Bytes],
    ) -> Option<(usize, Denial)> {
        if !self.commands.allows(command, request) && !command.command.has(Flag::NoAuth) {
            return Some((0, Denial::Command(&command.name)));
        }
        if matches!(command.name.as_str(), "flushall" | "flushdb") && !self.writes_all_keys() {
            return Some((1, Denial::AllKeys(&command.name)));
        }
        if let Some(position) = self.denied_key(command, request) {
            return Some((position, Denial::Key(request[position].clone())));
        }
        let position = self.denied_channel(command, request)?;
        Some((position, Denial::Channel(request[position].clone())))
    }

    fn denied_key(&self, command: &CommandInfo, request: &[Bytes]) -> Option<usize> {
        if self.allows_all_keys() {
            return None;
        }

        // Scripts may name shards too, because each command that a script runs is checked
        // separately.
        let has_shards = matches!(
            command.command.category,
            CommandCategory::Queue
                | CommandCategory::Topic
                | CommandCategory::Stream
                | CommandCategory::Scripting
        ) || matches!(command.name.as_str(), "exists" | "type" | "watch");
        let needs_read = returns_values(command, request);
        let is_allowed = |key: &[u8], usage| {
            let patterns = || self.keys.iter().filter(|pattern| pattern.read || !needs_read);
            let allows = |name| patterns().any(|pattern| pattern.allows(name, usage));
            allows(key) || (has_shards && without_shard(key).is_some_and(allows))
        };

        let reads_all = || self.keys.iter().any(|pattern| pattern.glob == "*" && pattern.read);
        keys_of(command, request)
            .find(|(position, usage)| !is_allowed(&request[*position], *usage))
            .map(|(position, _)| position)
            .or_else(|| lookup_pattern(command, request).filter(|_| !reads_all()))
    }

    fn denied_channel(&self, command: &CommandInfo, request: &[Bytes]) -> Option<usize> {
        let end = match command.name.as_str() {
            "publish" | "spublish" => request.len().min(2),
            "subscribe" | "ssubscribe" | "psubscribe" => request.len(),
            _ => return None,
        };
        let is_pattern = command.name == "psubscribe";
        (1..end).find(|position| !self.allows_channel(&request[*position], is_pattern))
    }

    /// Returns whether a channel or channel pattern is allowed. A pattern is only allowed by `*` or
    /// by a rule with exactly the same pattern.
    fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.channel_globs()
            .any(|glob| glob == b"*" || if is_pattern { glob == name } else { matches(glob, name) })
    }
}

impl KeyPattern {
    fn parse(rule: &str) -> Result<Self, Problem> {
        let (permissions, glob) = rule.split_once('~').ok_or(Problem::Syntax)?;
        let (read, write) = match permissions.to_ascii_uppercase().as_str() {
            "" | "%RW" | "%WR" => (true, true),
            "%R" => (true, false),
            "%W" => (false, true),
            _ => return Err(Problem::Syntax),
        };
        Ok(KeyPattern { glob: glob.to_owned(), read, write })
    }

    fn rule(&self) -> String {
        let permissions = match (self.read, self.write) {
            (true, true) => "",
            (true, false) => "%R",
            (false, _) => "%W",
        };
        format!("{permissions}~{}", self.glob)
    }

    fn covers(&self, prefix: &[u8]) -> bool {
        matches_all_under(self.glob.as_bytes(), prefix)
    }

    fn allows(&self, key: &[u8], usage: KeyUse) -> bool {
        (self.read || !usage.reads())
            && (self.write || !usage.writes())
            && matches(self.glob.as_bytes(), key)
    }
}

/// Strips the shard suffix from a key, so that `jobs[12]` becomes `jobs`. Returns `None` if the
/// suffix is not a valid shard number, as in `jobs[2024]` or `jobs[012]`.
pub(super) fn without_shard(key: &[u8]) -> Option<&[u8]> {
    let key = key.strip_suffix(b"]")?;
    let bracket = key.iter().rposition(|byte| *byte == b'[')?;
    let digits = str::from_utf8(&key[bracket + 1..]).ok()?;
    let shard = digits.parse().ok().filter(|shard| *shard < SHARDS_MAX)?;
    (u32::to_string(&shard) == digits).then(|| &key[..bracket])
}
