//! Generates the page docs/reference/cli.md. The text comes from `page.md`, and the tables come
//! from the command line definition.

use clap::{Arg, Command};

const PAGE: &str = include_str!("page.md");

/// Renders the page as Markdown. A line `{{commands NAME}}` expands to the subcommands of
/// `flin NAME`, `{{options NAME}}` to their options, and `{{shared NAME}}` to the options that they
/// all share. `{{global options}}` expands to the options that apply to every command.
pub(crate) fn markdown(mut flin: Command) -> String {
    flin.build();
    let text = |line: &str| match line.strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}")) {
        Some(placeholder) => expand(&flin, placeholder),
        None => format!("{line}\n"),
    };
    PAGE.lines().map(text).collect()
}

fn expand(flin: &Command, placeholder: &str) -> String {
    if placeholder == "global options" {
        return options(&[flin], Arg::is_global_set);
    }

    let (kind, name) = placeholder.split_once(' ').unwrap_or((placeholder, ""));
    let group = flin.find_subcommand(name).unwrap_or_else(|| panic!("no command `{name}`"));
    let commands = if group.has_subcommands() { visible(group) } else { vec![group] };
    match kind {
        "commands" => {
            table("| command | what it does |\n|---|---|\n", commands.into_iter().map(usage))
        }
        "shared" => options(&[group], |option| {
            flin.get_arguments().all(|global| global.get_id() != option.get_id())
        }),
        _ => options(&commands, |option| !option.is_global_set()),
    }
}

fn visible(command: &Command) -> Vec<&Command> {
    let is_visible = |command: &&Command| !command.is_hide_set() && command.get_name() != "help";
    command.get_subcommands().filter(is_visible).collect()
}

fn table(head: &str, rows: impl Iterator<Item = String>) -> String {
    head.to_owned() + &rows.collect::<String>()
}

fn usage(command: &Command) -> String {
    let arguments = command.get_positionals().map(argument).collect::<String>();
    let name = command.get_bin_name().unwrap_or_default();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    format!("| `{name}{arguments}` | {} |\n", cell(&about))
}

/// Formats a positional argument, such as ` KEY`, ` [PREFIX]` or ` PAYLOAD...`.
fn argument(argument: &Arg) -> String {
    let name = argument.get_value_names().and_then(|names| names.first());
    let name = name.map_or_else(|| argument.get_id().to_string(), ToString::to_string);
    let is_repeated = argument.get_num_args().is_some_and(|count| count.max_values() > 1);
    let more = if is_repeated { "..." } else { "" };
    match argument.is_required_set() {
        true => format!(" {name}{more}"),
        false => format!(" [{name}{more}]"),
    }
}

/// Renders the options of several commands as a table. Options with the same name and help text
/// share a row.
fn options(commands: &[&Command], is_meant: impl Fn(&Arg) -> bool) -> String {
    let mut rows: Vec<(String, String, Vec<&str>)> = Vec::new();
    for command in commands {
        let flags =
            command.get_arguments().filter(|argument| !argument.get_action().takes_values());
        let options = command.get_opts().chain(flags);
        for option in options.filter(|option| is_meant(option) && !option.is_hide_set()) {
            let Some(name) = option.get_long().filter(|name| !matches!(*name, "help" | "version"))
            else {
                continue;
            };
            let name = option_name(option, name);
            let help = option_help(option);
            match rows.iter_mut().find(|row| (&row.0, &row.1) == (&name, &help)) {
                Some(row) => row.2.push(command.get_name()),
                None => rows.push((name, help, vec![command.get_name()])),
            }
        }
    }

    if commands.len() == 1 {
        let rows = rows.iter().map(|(name, help, _)| format!("| {name} | {help} |\n"));
        return table("| option | what it does |\n|---|---|\n", rows);
    }

    let rows = rows
        .iter()
        .map(|(name, help, owners)| format!("| {name} | `{}` | {help} |\n", owners.join("`, `")));
    table("| option | of | what it does |\n|---|---|---|\n", rows)
}

fn option_name(option: &Arg, long: &str) -> String {
    let short = option.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let value = option.get_value_names().filter(|_| option.get_action().takes_values());
    let value = value.and_then(|names| names.first()).map(|name| format!(" {name}"));
    format!("{short}`--{long}{}`", value.unwrap_or_default())
}

fn option_help(option: &Arg) -> String {
    let mut help = cell(&option.get_help().map(ToString::to_string).unwrap_or_default());
    let values = option.get_possible_values();
    if !values.is_empty() && option.get_action().takes_values() {
        let names: Vec<_> = values.iter().map(|value| value.get_name()).collect();
        help += &format!(": `{}`", names.join("`, `"));
    }
    let default = option.get_default_values().first().filter(|value| !value.is_empty());
    match default.filter(|_| option.get_action().takes_values()) {
        Some(default) => format!("{help}. Default: `{}`", default.to_string_lossy()),
        None => help,
    }
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
