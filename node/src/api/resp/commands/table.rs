//! The COMMAND command, which returns the command table in the format that clients use for routing.

use bytes::Bytes;
use flin_commands::acl::{CommandInfo, KeyUse, categories_of};
use flin_commands::errors::{self, SYNTAX};
use flin_commands::redis::json;
use flin_commands::{Argument, ArgumentKind, Command, CommandCategory, Flag, Keys};
use flin_data::read::matches;
use flin_resp::Value;

/// Executes `COMMAND` without a subcommand.
pub(super) fn all() -> Value {
    Value::Array(Command::all().iter().map(|command| entry(command, None)).collect())
}

/// Executes `COMMAND name`. `arguments` starts with the subcommand name, and the argument count has
/// already been checked.
pub(super) fn answer(name: &str, arguments: &[Bytes]) -> Value {
    let named = &arguments[1..];
    let entry_of =
        |name: &Bytes| Command::find(name).map_or(Value::Null, |command| entry(command, None));
    match name {
        "count" => Value::Integer(i64::try_from(Command::all().len()).unwrap_or(i64::MAX)),
        "info" if named.is_empty() => all(),
        "info" => Value::Array(named.iter().map(entry_of).collect()),
        "docs" => docs(named),
        "list" => list(named),
        "getkeys" => keys_of(named, |key, _| key),
        "getkeysandflags" => keys_of(named, |key, KeyUse(flags)| {
            let flags = flags.iter().map(|flag| Value::Simple((*flag).into()));
            Value::Array(vec![key, Value::Set(flags.collect())])
        }),
        _ => SYNTAX,
    }
}

fn list(filter: &[Bytes]) -> Value {
    let mut all: Vec<_> = CommandInfo::all().collect();
    let filter: Vec<_> = filter.iter().map(|word| word.to_ascii_lowercase()).collect();
    match filter.iter().map(Vec::as_slice).collect::<Vec<_>>()[..] {
        [] => {}
        [b"filterby", b"module", name] => {
            let is_json = name.eq_ignore_ascii_case(json::MODULE_NAME.as_bytes());
            all.retain(|info| is_json && info.command.category == CommandCategory::Json);
        }
        [b"filterby", b"pattern", pattern] => {
            all.retain(|info| matches(pattern, info.name.as_bytes()))
        }
        [b"filterby", b"aclcat", category] => {
            all.retain(|info| info.categories.iter().any(|name| name.as_bytes() == category))
        }
        _ => return SYNTAX,
    }
    Value::Array(all.into_iter().map(|info| Value::text(&info.name)).collect())
}

fn keys_of(request: &[Bytes], describe: fn(Value, KeyUse) -> Value) -> Value {
    let Some(info) = CommandInfo::of(request) else {
        return errors::static_error("ERR Invalid command specified");
    };
    if !info.command.accepts(request.len()) {
        return errors::static_error("ERR Invalid number of arguments specified for command");
    }

    let keys: Vec<Value> = flin_commands::acl::keys_of(info, request)
        .map(|(position, usage)| describe(Value::Bulk(request[position].clone()), usage))
        .collect();
    if keys.is_empty() {
        return errors::static_error("ERR The command has no key arguments");
    }
    Value::Array(keys)
}

fn docs(named: &[Bytes]) -> Value {
    let chosen: Vec<&Command> = match named {
        [] => Command::all().iter().collect(),
        _ => named.iter().filter_map(|name| Command::find(name)).collect(),
    };
    Value::Map(
        chosen.into_iter().map(|command| (Value::text(command.name), doc(command, None))).collect(),
    )
}

fn doc(command: &'static Command, container: Option<&'static Command>) -> Value {
    let mut fields = vec![
        ("summary", Value::text(command.summary)),
        ("since", Value::text("0.1.0")),
        ("group", Value::text(command.category.name())),
    ];
    let arguments = command.arguments();
    if !arguments.is_empty() {
        fields.push(("arguments", argument_docs(&arguments, command)));
    }
    if !command.subcommands.is_empty() {
        let named =
            |subcommand| (full_name(subcommand, Some(command)), doc(subcommand, Some(command)));
        fields.push(("subcommands", Value::Map(command.subcommands.iter().map(named).collect())));
    }

    debug_assert!(container.is_none() || command.subcommands.is_empty());
    Value::map(fields)
}

fn argument_docs(arguments: &[Argument], command: &Command) -> Value {
    Value::Array(arguments.iter().map(|argument| argument_doc(argument, command)).collect())
}

/// Describes an argument in the Redis 7 format, from which redis-cli builds its help and hints.
fn argument_doc(argument: &Argument, command: &Command) -> Value {
    /// The argument names that denote keys in the command table.
    const KEY_NAMES: [&str; 5] = ["key", "source", "destination", "topic", "stream"];
    let is_key = command.keys != Keys::None && KEY_NAMES.contains(&argument.name);
    let (kind, content) = match &argument.kind {
        ArgumentKind::Token => ("pure-token", None),
        ArgumentKind::Value if is_key => ("key", Some(("key_spec_index", Value::Integer(0)))),
        ArgumentKind::Value => ("string", None),
        ArgumentKind::OneOf(parts) => ("oneof", Some(("arguments", argument_docs(parts, command)))),
        ArgumentKind::Block(parts) => ("block", Some(("arguments", argument_docs(parts, command)))),
    };

    let mut fields = vec![
        ("name", Value::bulk(argument.name.to_ascii_lowercase())),
        ("type", Value::text(kind)),
    ];
    fields.extend(argument.token.map(|token| ("token", Value::text(token))));

    let flags = [argument.optional.then_some("optional"), argument.multiple.then_some("multiple")];
    let flags: Vec<Value> =
        flags.into_iter().flatten().map(|flag| Value::Simple(flag.into())).collect();
    if !flags.is_empty() {
        fields.push(("flags", Value::Set(flags)));
    }
    fields.extend(content);
    Value::map(fields)
}

/// Returns the ten fields that Redis 7 reports for a command.
fn entry(command: &'static Command, container: Option<&'static Command>) -> Value {
    let (first, last, step) = match command.keys {
        Keys::Counted { destination: true, .. } => (1, 1, 1),
        Keys::None | Keys::AfterStreams | Keys::Counted { .. } | Keys::CountedPairs => (0, 0, 0),
        Keys::Range { first, last, step } => (signed(first), last as i64, signed(step)),
    };
    let category = |name| Value::Simple(format!("@{name}").into());
    let simple = |text: &'static str| Value::Simple(text.into());

    Value::Array(vec![
        full_name(command, container),
        Value::Integer(i64::from(command.arity)),
        Value::Set(command.flags.iter().map(|flag| simple(flag.name())).collect()),
        Value::Integer(first),
        Value::Integer(last),
        Value::Integer(step),
        Value::Set(categories_of(command, container).into_iter().map(category).collect()),
        Value::Array(Vec::new()),
        Value::Array(key_specifications(command)),
        Value::Array(
            command.subcommands.iter().map(|subcommand| entry(subcommand, Some(command))).collect(),
        ),
    ])
}

fn full_name(command: &'static Command, container: Option<&'static Command>) -> Value {
    match container {
        None => Value::text(command.name),
        Some(container) => Value::bulk(format!("{}|{}", container.name, command.name)),
    }
}

fn key_specifications(command: &Command) -> Vec<Value> {
    let step =
        |kind, spec: Vec<_>| Value::map([("type", Value::text(kind)), ("spec", Value::map(spec))]);
    let numbers = |kind, spec: &[(&'static str, i64)]| {
        step(kind, spec.iter().map(|(name, number)| (*name, Value::Integer(*number))).collect())
    };
    let index = |at| numbers("index", &[("index", signed(at))]);
    let range = |last, step, limit| {
        numbers("range", &[("lastkey", last), ("keystep", step), ("limit", limit)])
    };
    let counted = |step| numbers("keynum", &[("keynumidx", 0), ("firstkey", 1), ("keystep", step)]);

    let access = if command.has(Flag::ReadOnly) { "RO" } else { "RW" };
    let specification = |begin, find| {
        let flags = Value::Set(vec![Value::Simple(access.into())]);
        Value::map([("flags", flags), ("begin_search", begin), ("find_keys", find)])
    };

    match command.keys {
        Keys::None => Vec::new(),
        Keys::Range { first, last, step } => {
            // In a key specification, the last key's index is relative to the first key.
            let last = if last < 0 { last as i64 } else { last as i64 - signed(first) };
            vec![specification(index(first), range(last, signed(step), 0))]
        }
        Keys::AfterStreams => {
            let word = vec![("keyword", Value::text("STREAMS")), ("startfrom", Value::Integer(1))];
            // The keys are the first half of the remaining arguments.
            vec![specification(step("keyword", word), range(-1, 1, 2))]
        }
        Keys::CountedPairs => vec![specification(index(1), counted(2))],
        Keys::Counted { at, destination } => {
            let destination = destination.then(|| specification(index(1), range(0, 1, 0)));
            destination.into_iter().chain([specification(index(at), counted(1))]).collect()
        }
    }
}

fn signed(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
