//! The interactive prompt, with history and completion of commands and options.

use std::env;
use std::io;
use std::path::PathBuf;

use clap::CommandFactory as _;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::ShellLine;

/// The name of the history file in the home directory. Lines that start with a space or may contain
/// a password are not saved.
const HISTORY_FILE: &str = ".flin_history";

/// An iterator over the lines typed at the prompt.
pub(super) struct Prompt {
    text: String,
    editor: Editor<Completion, DefaultHistory>,
    history: PathBuf,
}

impl Prompt {
    /// Creates a prompt that displays `address`.
    pub(super) fn new(address: &str) -> io::Result<Prompt> {
        let config = Config::builder()
            .history_ignore_space(true)
            .completion_type(CompletionType::List)
            .build();
        let mut editor = Editor::with_config(config).map_err(io::Error::other)?;

        let mut commands = ShellLine::command();
        commands.build();
        editor.set_helper(Some(Completion(commands)));

        let history = env::home_dir().unwrap_or_default().join(HISTORY_FILE);
        // Ignore errors, because the file does not exist on first use.
        let _ = editor.load_history(&history);
        Ok(Prompt { text: format!("flin {address}> "), editor, history })
    }
}

impl Iterator for Prompt {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<io::Result<String>> {
        loop {
            return match self.editor.readline(&self.text) {
                Ok(line) => {
                    if !may_contain_password(&line) {
                        // Ignore errors, because a pod may have no writable home directory.
                        let _ = self.editor.add_history_entry(&line);
                        let _ = self.editor.append_history(&self.history);
                    }
                    Some(Ok(line))
                }
                Err(ReadlineError::Interrupted) => continue,
                Err(ReadlineError::Eof) => None,
                Err(error) => Some(Err(io::Error::other(error))),
            };
        }
    }
}

/// Returns whether `line` is a command that takes a password. The line is not parsed strictly,
/// because a mistyped command contains the password too.
fn may_contain_password(line: &str) -> bool {
    let line = line.to_ascii_lowercase().replace(['"', '\''], " ");
    let mut words: Vec<_> = line.split_whitespace().collect();
    if words.first() == Some(&"flin") {
        words.remove(0);
    }
    let has_any = |names: &[&str]| words.iter().any(|word| names.contains(word));

    let has_url_with_login = |word: &&str| word.contains("://") && word.contains('@');
    match words[..] {
        ["auth", ..] | ["acl", "setuser", ..] => true,
        ["hello" | "migrate", ..] => has_any(&["auth", "auth2"]),
        ["config", "set", ..] => has_any(&["requirepass", "masterauth", "primaryauth"]),
        _ if has_any(&["user"]) && has_any(&["create", "update"]) => {
            // These characters begin the ACL rules that add or remove a password.
            line.contains(['>', '<', '#', '!'])
        }
        _ => words.iter().any(has_url_with_login),
    }
}

/// Completes the names of commands and options.
struct Completion(clap::Command);

impl Completion {
    /// Returns the offset of the last word in `line`, and the completions for that word.
    fn of(&self, line: &str) -> (usize, Vec<String>) {
        let start = line.rfind(' ').map_or(0, |space| space + 1);
        let (before, word) = line.split_at(start);

        let mut command = &self.0;
        for word in before.split_whitespace() {
            command = command.find_subcommand(word).unwrap_or(command);
        }

        let commands = command.get_subcommands().map(|command| command.get_name().to_owned());
        let options = command.get_arguments().filter_map(clap::Arg::get_long);
        let options = options.map(|name| format!("--{name}")).filter(|_| word.starts_with('-'));
        // Redis commands are completed in uppercase, so that they do not crowd out the `flin`
        // commands.
        let redis = flin_commands::Command::all().iter().map(|command| command.name.to_uppercase());
        let redis = redis.filter(|_| before.trim().is_empty() && !word.is_empty());

        let names = commands.chain(options).chain(redis).filter(|name| name.starts_with(word));
        (start, names.map(|name| name + " ").collect())
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.of(&line[..at]))
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}
impl Validator for Completion {}
impl Helper for Completion {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_with_passwords_are_recognized() {
        let secret = [
            "AUTH secret",
            "auth ada 'unclosed",
            "HELLO 3 AUTH ada secret",
            "acl SetUser ada on >secret",
            "CONFIG SET maxmemory 1 requirepass secret",
            "MIGRATE host 6379 key 0 100 AUTH2 ada secret",
            "user update ada '>secret'",
            "flin -o json user create ada --role read --rules=>secret",
            "cluster status --url redis://:secret@host",
        ];
        for line in secret {
            assert!(may_contain_password(line), "{line}");
        }
        for line in ["", "GET auth", "HELLO 3", "ACL LIST", "user update ada -- -del"] {
            assert!(!may_contain_password(line), "{line}");
        }
    }

    #[test]
    fn names_of_commands_and_options_are_completed() {
        let mut commands = ShellLine::command();
        commands.build();
        let completion = Completion(commands);
        let rows: [(&str, usize, &[&str]); 6] = [
            ("SETN", 0, &["SETNX "]),
            ("to", 0, &["topic "]),
            ("topic re", 6, &["read "]),
            ("topic read orders --f", 18, &["--follow "]),
            (
                "topic read --since 10m orders -",
                30,
                &["--since ", "--follow ", "--output ", "--help "],
            ),
            ("kv get gre", 7, &[]),
        ];
        for (line, start, names) in rows {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!(completion.of(line), (start, names), "{line}");
        }
    }
}
