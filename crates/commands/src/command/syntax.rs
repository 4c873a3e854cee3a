//! Parses a command's syntax string into the argument tree that `COMMAND DOCS` returns.
//!
//! | notation | meaning |
//! |---|---|
//! | `WORD`, `$` | a token, which is sent literally |
//! | `word`, `0-9` | a value |
//! | `[a b]`, `<a b>` | an optional group, a required group |
//! | `a\|b` | one of these words |
//! | `a b \| c d` | one of these alternatives within the enclosing group |
//! | `[a b ...]` | a group that can be repeated |

/// An argument of a command, or a group of arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Argument {
    /// The argument's name. A group is named after its first argument.
    pub name: &'static str,
    /// The token that precedes the argument, if any.
    pub token: Option<&'static str>,
    /// The content that follows the token.
    pub kind: ArgumentKind,
    /// Whether the argument can be omitted.
    pub optional: bool,
    /// Whether the argument can be repeated. Its token is not repeated with it.
    pub multiple: bool,
}

/// The content of an argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArgumentKind {
    /// Nothing but the token.
    Token,
    /// A key or another value.
    Value,
    /// One of these arguments.
    OneOf(Vec<Argument>),
    /// All of these arguments, in order.
    Block(Vec<Argument>),
}

impl Argument {
    fn new(name: &'static str, kind: ArgumentKind) -> Self {
        Argument { name, token: None, kind, optional: false, multiple: false }
    }

    /// Returns the arguments in a block, or this argument alone if it is not a block.
    fn parts(&self) -> &[Argument] {
        match &self.kind {
            ArgumentKind::Block(parts) => parts,
            _ => std::slice::from_ref(self),
        }
    }
}

/// Parses `syntax` into a list of arguments.
pub(super) fn parse(mut syntax: &'static str) -> Vec<Argument> {
    let root = group(&mut syntax);
    if root.optional || root.multiple || root.token.is_some() {
        vec![root]
    } else {
        root.parts().to_vec()
    }
}

/// Consumes the next bracket or word.
fn next_symbol(rest: &mut &'static str) -> Option<&'static str> {
    let text: &'static str = rest.trim_start();
    let end = text.find([' ', '[', ']', '<', '>']).unwrap_or(text.len());
    let (symbol, after) = text.split_at_checked(end.max(1))?;
    *rest = after;
    Some(symbol)
}

/// Parses a group, consuming everything up to the closing bracket or the end of the input.
fn group(rest: &mut &'static str) -> Argument {
    let mut alternatives = Vec::new();
    let mut sequence = Vec::new();
    let mut multiple = false;
    while let Some(symbol) = next_symbol(rest) {
        match symbol {
            "]" | ">" => break,
            "[" => push_optional(&mut sequence, group(rest)),
            "<" => sequence.push(group(rest)),
            "|" => alternatives.push(block(std::mem::take(&mut sequence))),
            "..." => multiple = true,
            words => {
                sequence.push(combine(words.split('|').map(word).collect(), ArgumentKind::OneOf));
            }
        }
    }

    alternatives.push(block(sequence));
    let mut argument = combine(alternatives, ArgumentKind::OneOf);
    if multiple && argument.token.is_some() {
        // Wrap the argument in a block, so that its token is repeated too.
        argument = Argument::new(argument.name, ArgumentKind::Block(vec![argument]));
    }
    argument.multiple |= multiple;
    argument
}

fn word(name: &'static str) -> Argument {
    let is_range = name.contains('-') && name.starts_with(|first: char| first.is_ascii_digit());
    if is_range || name.bytes().any(|byte| byte.is_ascii_lowercase()) {
        Argument::new(name, ArgumentKind::Value)
    } else {
        Argument { token: Some(name), ..Argument::new(name, ArgumentKind::Token) }
    }
}

/// Appends an optional group to `sequence`. The pattern `a b [a b ...]` collapses into one required
/// group that can be repeated.
fn push_optional(sequence: &mut Vec<Argument>, mut argument: Argument) {
    let once = Argument { multiple: false, ..argument.clone() };
    if argument.multiple && sequence.ends_with(once.parts()) {
        sequence.truncate(sequence.len() - once.parts().len());
    } else {
        argument.optional = true;
    }
    sequence.push(argument);
}

/// Combines a sequence into one argument. A token is merged with the value that follows it, as in
/// `EX seconds`.
fn block(sequence: Vec<Argument>) -> Argument {
    let mut parts: Vec<Argument> = Vec::new();
    for mut argument in sequence {
        if !argument.optional && argument.token.is_none() {
            let before = parts.pop_if(|last| last.kind == ArgumentKind::Token && !last.optional);
            argument.token = before.and_then(|before| before.token);
        }
        parts.push(argument);
    }
    combine(parts, ArgumentKind::Block)
}

/// Wraps `parts` in a group of the given `kind`. A single part is returned as it is.
fn combine(mut parts: Vec<Argument>, kind: fn(Vec<Argument>) -> ArgumentKind) -> Argument {
    if parts.len() == 1 {
        return parts.remove(0);
    }
    let name = parts.first().map_or("", |first| first.name);
    Argument::new(name, kind(parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minimum number of words that `argument` takes up in a request.
    fn words_min(argument: &Argument) -> usize {
        let words = match &argument.kind {
            ArgumentKind::Token => 0,
            ArgumentKind::Value => 1,
            ArgumentKind::OneOf(parts) => parts.iter().map(words_min).min().unwrap(),
            ArgumentKind::Block(parts) => parts.iter().map(words_min).sum(),
        };
        if argument.optional { 0 } else { words + usize::from(argument.token.is_some()) }
    }

    #[test]
    fn required_arguments_match_the_arity_of_every_command() {
        for command in crate::Command::all() {
            let words: usize = parse(command.syntax).iter().map(words_min).sum();
            assert_eq!(words + 1, command.arity.unsigned_abs() as usize, "{}", command.name);
        }
    }

    #[test]
    fn repeated_arguments_are_parsed_as_one_multiple_argument() {
        let pair = block(vec![word("field"), word("value")]);
        let expected = [word("key"), Argument { multiple: true, ..pair }];
        assert_eq!(parse("key field value [field value ...]"), expected);
    }

    #[test]
    fn alternatives_keep_their_tokens() {
        let seconds = Argument { token: Some("EX"), ..word("seconds") };
        let either = combine(vec![seconds, word("PERSIST")], ArgumentKind::OneOf);
        assert_eq!(parse("[EX seconds | PERSIST]"), [Argument { optional: true, ..either }]);
    }
}
