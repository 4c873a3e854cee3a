//! Rules that determine which commands a selector allows, such as `+get`, `-@admin`, `+config|get`
//! and `role:read`.

use bytes::Bytes;

use crate::acl::catalog::{self, CATEGORIES, CommandInfo};
use crate::acl::error::Problem;

/// The rules of the read role. They include the commands that client libraries send when they
/// connect. Scripts are allowed because each command that a script runs is checked.
const READ_ROLE: &str = "-@all +@read +@connection +@transaction +@pubsub +@scripting +cluster \
    +acl -@write -@admin -publish -spublish -script|flush -script|kill -function|kill +info +time \
    +role +config|get";

/// The rules that the write role adds to the read role. They exclude commands that ignore key
/// patterns, and commands that modify functions, because other users run those functions.
const WRITE_ROLE: &str = "+@write +publish +spublish -flushall -flushdb -swapdb -function \
    +function|list +function|dump +function|stats +function|help";

/// Redis commands that Flin may not implement. They are accepted so that rules written for Redis
/// remain valid.
const REDIS_COMMANDS: &str = "bgrewriteaof bgsave debug failover latency lolwut migrate module \
    monitor pfdebug pfselftest psync replconf replicaof restore-asking shutdown slaveof slowlog \
    swapdb sync client|pause client|unpause cluster|failover cluster|replicas cluster|reset \
    memory|doctor memory|stats script|debug";

/// A selector's command rules, and the set of commands that they allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommandRules {
    /// The rules applied since the last rule that affected all commands.
    rules: Vec<String>,
    /// Whether each command is allowed, indexed by [`CommandInfo::index`].
    allowed: Vec<bool>,
    /// Commands that are allowed with a specific first argument, as in `+select|1`.
    first_arguments: Vec<(usize, String)>,
}

impl CommandRules {
    /// Creates rules that allow either all commands or none.
    pub(super) fn new(allow: bool) -> Self {
        CommandRules {
            rules: vec![if allow { "+@all" } else { "-@all" }.to_owned()],
            allowed: vec![allow; CommandInfo::all().count()],
            first_arguments: Vec::new(),
        }
    }

    fn for_role(role: &str) -> Result<Self, Problem> {
        let parts: &[&str] = match role {
            "read" => &[READ_ROLE],
            "write" => &[READ_ROLE, WRITE_ROLE],
            "admin" => &["+@all"],
            _ => return Err(Problem::UnknownRole),
        };
        let mut commands = CommandRules::new(false);
        parts.iter().flat_map(|part| part.split(' ')).try_for_each(|rule| commands.apply(rule))?;
        Ok(CommandRules { rules: vec![format!("role:{role}")], ..commands })
    }

    /// Applies a rule, which must be in lower case.
    pub(super) fn apply(&mut self, rule: &str) -> Result<(), Problem> {
        *self = match (rule, rule.strip_prefix("role:")) {
            ("+@all" | "allcommands", _) => CommandRules::new(true),
            ("-@all" | "nocommands", _) => CommandRules::new(false),
            (_, Some(role)) => CommandRules::for_role(role)?,
            _ => return self.append(rule),
        };
        Ok(())
    }

    fn append(&mut self, rule: &str) -> Result<(), Problem> {
        let name = rule.strip_prefix(['+', '-']).ok_or(Problem::Syntax)?;
        let is_known = self.set_named(name, rule.starts_with('+')).is_some();
        let is_of_redis = |name| REDIS_COMMANDS.split(' ').any(|known| known == name);
        if !is_known && !is_of_redis(name) && !name.split('|').next().is_some_and(is_of_redis) {
            return Err(Problem::UnknownCommand);
        }

        self.rules.retain(|earlier| earlier.strip_prefix(['+', '-']) != Some(name));
        self.rules.push(rule.to_owned());
        Ok(())
    }

    /// Allows or denies the named category, command or subcommand. Returns `None` if the name is
    /// unknown.
    fn set_named(&mut self, name: &str, allow: bool) -> Option<()> {
        if let Some(category) = name.strip_prefix('@') {
            let category = CATEGORIES.iter().find(|known| **known == category)?;
            self.set(CommandInfo::all().filter(|info| info.categories.contains(category)), allow);
        } else if let Some((command, argument)) = name.split_once('|') {
            match catalog::family(command.as_bytes())? {
                [command] if allow && !argument.is_empty() && !argument.contains('|') => {
                    let entry = (command.index, argument.to_owned());
                    self.first_arguments.retain(|earlier| *earlier != entry);
                    self.first_arguments.push(entry);
                }
                family => self.set([catalog::find(&family[1..], argument.as_bytes())?], allow),
            }
        } else {
            self.set(catalog::family(name.as_bytes())?, allow);
        }
        Some(())
    }

    fn set(&mut self, commands: impl IntoIterator<Item = &'static CommandInfo>, allow: bool) {
        for command in commands {
            self.allowed[command.index] = allow;
            self.first_arguments.retain(|(index, _)| *index != command.index);
        }
    }

    pub(super) fn allows(&self, command: &CommandInfo, request: &[Bytes]) -> bool {
        let is_named = |(index, argument): &(usize, String)| {
            *index == command.index
                && request
                    .get(1)
                    .is_some_and(|first| first.eq_ignore_ascii_case(argument.as_bytes()))
        };
        self.allowed[command.index] || self.first_arguments.iter().any(is_named)
    }

    pub(super) fn allows_all(&self) -> bool {
        !self.allowed.contains(&false)
    }

    pub(super) fn rules(&self) -> &[String] {
        &self.rules
    }
}
