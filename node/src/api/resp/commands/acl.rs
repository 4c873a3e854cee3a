//! The ACL command, which manages users and their permissions.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::Mode;
use flin_commands::acl::{CATEGORIES, CommandInfo, Selector, User, shown};
use flin_commands::arguments::integer;
use flin_commands::errors::{self, SYNTAX, static_error};
use flin_groups::routing::requests::Topology;
use flin_resp::Value;

use super::DeferredReply;
use crate::api::auth::{
    Auth, Author, DEFAULT_USER, Denied, Edit, EditError, LoggedRefusal, Login, RequestContext,
};

const PASSWORD_BITS: i64 = 256;
const PASSWORD_BITS_MAX: i64 = 4_096;
/// The default number of entries that `ACL LOG` returns.
const LOG_ENTRIES: usize = 10;

/// Executes a subcommand that does not modify users. `arguments` excludes the subcommand name.
pub(super) fn answer(login: &Login, name: &str, arguments: &[Bytes]) -> Result<Value, Value> {
    let auth = &*login.auth;
    Ok(match (name, arguments) {
        ("cat", []) => strings(CATEGORIES),
        ("cat", [category]) => commands_in_category(category)?,
        ("dryrun", [user, request @ ..]) => dry_run(auth, user, request)?,
        ("genpass", []) => generate_password(PASSWORD_BITS)?,
        ("genpass", [bits]) => generate_password(integer(bits)?)?,
        ("getuser", [name]) => {
            auth.account(name).map_or(Value::Null, |account| describe(&account.user))
        }
        ("list", _) => strings(
            auth.list()
                .iter()
                .map(|account| format!("user {} {}", account.name, account.user.rules().join(" "))),
        ),
        ("load", _) => {
            static_error("ERR There is no ACL file: the cluster stores what ACL SETUSER sets")
        }
        ("log", []) => log(login, LOG_ENTRIES),
        ("log", [reset]) if reset.eq_ignore_ascii_case(b"reset") => {
            auth.refusals.clear();
            Value::OK
        }
        ("log", [count]) => log(login, integer(count)?.try_into().unwrap_or(0)),
        ("save", _) => Value::OK,
        ("users", _) => strings(auth.list().iter().map(|account| account.name.clone())),
        ("whoami", _) => Value::bulk(login.name().to_owned()),
        _ => SYNTAX,
    })
}

/// Executes `ACL SETUSER` or `ACL DELUSER`. `arguments` starts with the subcommand name.
pub(super) fn edit(
    login: Login,
    mode: Mode,
    topology: Arc<Topology>,
    arguments: &[Bytes],
) -> Result<DeferredReply, Value> {
    let (names, edit) = match arguments {
        [subcommand, name, rules @ ..] if subcommand.eq_ignore_ascii_case(b"setuser") => {
            (vec![name.clone()], Edit::Set(rules.to_vec()))
        }
        [subcommand, names @ ..] if subcommand.eq_ignore_ascii_case(b"deluser") => {
            // Check this first, so that no other user is deleted either.
            if names.iter().any(|name| name == DEFAULT_USER) {
                return Err(Value::error(format!("ERR {}", EditError::DeletesDefault)));
            }
            (names.to_vec(), Edit::Delete)
        }
        _ => return Err(SYNTAX),
    };

    Ok(Box::pin(async move {
        let mut changed = 0;
        for name in &names {
            match login.edit_user(name, Author::default(), &edit).await {
                Ok(edited) => changed += i64::from(edited.has_changed),
                Err(error) if changed > 0 => {
                    return Value::error(format!(
                        "ERR only {changed} of the users were deleted: {error}"
                    ));
                }
                Err(EditError::Request(error)) => {
                    return flin_dispatch::errors::failed(&error, true, None, mode, &topology);
                }
                Err(error) => return Value::error(format!("ERR {error}")),
            }
        }
        if matches!(edit, Edit::Delete) { Value::Integer(changed) } else { Value::OK }
    }))
}

fn commands_in_category(category: &[u8]) -> Result<Value, Value> {
    let known = CATEGORIES.iter().find(|known| category.eq_ignore_ascii_case(known.as_bytes()));
    let known =
        known.ok_or_else(|| Value::error(format!("ERR Unknown category '{}'", shown(category))))?;
    let commands = CommandInfo::all().filter(|command| command.categories.contains(known));
    Ok(strings(commands.map(|command| command.name.as_str())))
}

fn dry_run(auth: &Auth, user: &[u8], request: &[Bytes]) -> Result<Value, Value> {
    let not_found = |what, name| Value::error(format!("ERR {what} '{}' not found", shown(name)));
    let account = auth.account(user).ok_or_else(|| not_found("User", user))?;
    let info = CommandInfo::of(request)
        .filter(|info| info.command.subcommands.is_empty() || request.len() == 1);
    let info = info.ok_or_else(|| not_found("Command", &request[0]))?;
    if !info.command.accepts(request.len()) {
        return Err(errors::wrong_arity(info.command, info.container));
    }

    Ok(match account.user.check(request) {
        Ok(()) => Value::OK,
        Err(denial) => Value::bulk(Denied { user: account.name.clone(), denial }.to_string()),
    })
}

fn generate_password(bits: i64) -> Result<Value, Value> {
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(Value::error(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to {PASSWORD_BITS_MAX}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut random = vec![0; digits.div_ceil(2)];
    getrandom::fill(&mut random).map_err(|error| Value::error(format!("ERR {error}")))?;
    Ok(Value::bulk(hex::encode(random)[..digits].to_owned()))
}

fn describe(user: &User) -> Value {
    let permissions = |selector: &Selector| {
        [
            ("commands", selector.command_rules()),
            ("keys", selector.key_rules()),
            ("channels", selector.channel_rules()),
        ]
        .map(|(name, rules)| (name, Value::bulk(rules.join(" "))))
    };

    let (root, selectors) = user.selectors();
    let selectors = selectors.iter().map(|selector| Value::map(permissions(selector))).collect();
    let mut fields = vec![
        ("flags", Value::Set(user.flags().into_iter().map(Value::text).collect())),
        ("passwords", strings(user.passwords().iter().map(ToString::to_string))),
    ];
    fields.extend(permissions(root));
    fields.push(("selectors", Value::Array(selectors)));
    Value::map(fields)
}

fn log(login: &Login, count: usize) -> Value {
    let now_ms = jiff::Timestamp::now().as_millisecond();
    let entries = login.auth.refusals.latest(login.user(), count);
    Value::Array(entries.into_iter().map(|entry| log_entry(entry, now_ms)).collect())
}

fn log_entry(entry: LoggedRefusal, now_ms: i64) -> Value {
    let LoggedRefusal { refusal, client, .. } = entry;
    let context = match refusal.context {
        RequestContext::TopLevel => "toplevel",
        RequestContext::Multi => "multi",
        RequestContext::Script => "lua",
    };
    let client = format!("addr={} user={}", client.address, refusal.user);
    Value::map([
        ("count", Value::Integer(entry.count)),
        ("reason", Value::text(refusal.reason)),
        ("context", Value::text(context)),
        ("object", Value::bulk(refusal.object)),
        ("username", Value::bulk(refusal.user)),
        ("age-seconds", Value::Double((now_ms - entry.last_ms) as f64 / 1e3)),
        ("client-info", Value::bulk(client)),
        ("entry-id", Value::Integer(entry.id)),
        ("timestamp-created", Value::Integer(entry.first_ms)),
        ("timestamp-last-updated", Value::Integer(entry.last_ms)),
    ])
}

fn strings(strings: impl IntoIterator<Item = impl Into<Bytes>>) -> Value {
    Value::Array(strings.into_iter().map(Value::bulk).collect())
}
