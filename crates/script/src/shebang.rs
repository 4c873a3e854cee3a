//! Parses the first line of a script or library, such as `#!lua flags=no-writes`. Errors are
//! returned as the text of an error reply.

use std::borrow::Cow;

const FLAG_NAMES: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

/// The flags that a script or function declares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u8);

impl Flags {
    /// Returns whether the script or function has declared that it does not write.
    pub fn no_writes(self) -> bool {
        self.names().any(|name| name == "no-writes")
    }

    /// Returns whether the script or function may add data even if the store is full.
    pub fn allows_oom(self) -> bool {
        self.names().any(|name| name == "allow-oom")
    }

    /// Returns the names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let set = (0..FLAG_NAMES.len()).filter(move |bit| self.0 & (1 << bit) != 0);
        set.map(|bit| FLAG_NAMES[bit])
    }

    /// Returns these flags with the flag called `name` added, or `None` if there is no such flag.
    pub(crate) fn with(self, name: &str) -> Option<Flags> {
        FLAG_NAMES.iter().position(|known| *known == name).map(|bit| Flags(self.0 | (1 << bit)))
    }
}

/// Returns `source` without its shebang. The line break is kept so that line numbers do not change.
pub(crate) fn code(source: &[u8]) -> &[u8] {
    match source.starts_with(b"#!") {
        true => &source[memchr::memchr(b'\n', source).unwrap_or(source.len())..],
        false => source,
    }
}

/// Parses a script's flags. Returns `None` if the script has no shebang.
pub(crate) fn script_flags(source: &[u8]) -> Result<Option<Flags>, String> {
    if !source.starts_with(b"#!") {
        return Ok(None);
    }

    let line = first_line(source).ok_or("ERR Invalid script shebang")?;
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("ERR Unexpected engine in script shebang: {engine}"));
    }

    let mut flags = Flags::default();
    for word in words {
        let names = word
            .strip_prefix("flags=")
            .ok_or_else(|| format!("ERR Unknown lua shebang option: {word}"))?;
        for name in names.split_terminator(',') {
            flags = flags
                .with(name)
                .ok_or_else(|| format!("ERR Unexpected flag in script shebang: {name}"))?;
        }
    }
    Ok(Some(flags))
}

pub(crate) fn library_name(source: &[u8]) -> Result<String, String> {
    let source = source.strip_prefix(b"#!").ok_or("ERR Missing library metadata")?;
    let line = first_line(source).ok_or("ERR Invalid library metadata")?;
    let (engine, options) = line.split_once([' ', '\t']).unwrap_or((&line, ""));

    let mut name = None;
    for word in options.split_ascii_whitespace() {
        let (_, value) = word
            .split_once('=')
            .filter(|(option, _)| option.eq_ignore_ascii_case("name"))
            .ok_or_else(|| format!("ERR Invalid metadata value given: {word}"))?;
        if name.replace(value.trim_matches(['"', '\''])).is_some() {
            return Err("ERR Invalid metadata value, name argument was given multiple times".into());
        }
    }

    let name = name.ok_or("ERR Library name was not given")?;
    check_name(name)?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("ERR Engine '{engine}' not found"));
    }
    Ok(name.to_owned())
}

/// Checks the name of a library or function.
pub(crate) fn check_name(name: &str) -> Result<(), &'static str> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err(
            "ERR Library names can only contain letters, numbers, or underscores(_) and must be at \
             least one character long",
        );
    }
    Ok(())
}

fn first_line(source: &[u8]) -> Option<Cow<'_, str>> {
    memchr::memchr(b'\n', source).map(|end| String::from_utf8_lossy(&source[..end]))
}
