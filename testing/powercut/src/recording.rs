//! Records the changes that a process makes in a directory, using `strace`.

use std::collections::HashMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A change that the recorded process made. Changes are ordered by when their system calls
/// returned, and paths are relative to the recorded directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A directory was created.
    CreateDir(PathBuf),
    /// A file was opened, and created if it did not exist.
    Create(PathBuf),
    /// The length of a file was set.
    Resize {
        /// The file.
        path: PathBuf,
        /// The new length.
        len: usize,
    },
    /// A file was extended to a minimum length, unless it was already longer.
    Grow {
        /// The file.
        path: PathBuf,
        /// The minimum length.
        len: usize,
    },
    /// Bytes were written.
    Write {
        /// The file.
        path: PathBuf,
        /// The offset of the first byte, or `None` to append to the file.
        offset: Option<usize>,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// A hard link was created.
    Link {
        /// The existing name.
        from: PathBuf,
        /// The new name.
        to: PathBuf,
    },
    /// A file or directory was renamed, replacing anything that already had the new name.
    Rename {
        /// The old name.
        from: PathBuf,
        /// The new name.
        to: PathBuf,
    },
    /// A name was removed.
    Remove(PathBuf),
    /// A file or directory was synced.
    Sync {
        /// The file or directory.
        path: PathBuf,
        /// The number of changes that had been made when the sync started. Later changes may not be
        /// durable.
        begun: usize,
    },
    /// The process wrote a line to standard error.
    Note(String),
}

/// The system calls that modify files. A question mark indicates a call that does not exist on all
/// architectures.
const TRACED_CALLS: &str = "trace=?open,openat,?creat,write,writev,pwrite64,pwritev,pwritev2,\
    truncate,ftruncate,fallocate,?mkdir,mkdirat,?rename,?renameat,renameat2,?link,linkat,?unlink,\
    unlinkat,?rmdir,?symlink,symlinkat,fsync,fdatasync,sync,syncfs,copy_file_range,sendfile,\
    splice,io_uring_enter";

/// The maximum number of bytes that are recorded for a single write.
const WRITE_BYTES_MAX: &str = "8388608";

/// The time limit for the recorded process. A process that exceeds it is killed, and the recording
/// fails.
const SECONDS_MAX: &str = "300";

/// Adds a note to the changes that are being recorded. The note is written directly to standard
/// error, which bypasses libtest's output capture.
pub(crate) fn note(text: &str) {
    // Use a single system call, so that the note is recorded as a single change.
    io::stderr().write_all(format!("{text}\n").as_bytes()).expect("write to standard error");
}

/// Runs `program` to completion and returns the changes that it made in the existing directory
/// `dir`.
///
/// # Panics
/// Panics if `strace` is missing or is not permitted to trace, if the process fails or runs for
/// more than five minutes, or if it uses a system call that this module does not support.
pub fn record(dir: &Path, program: &Command) -> Vec<Change> {
    let dir = dir.canonicalize().expect("the directory to record exists");
    let trace = tempfile::NamedTempFile::new().expect("a file for the trace");

    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "--seccomp-bpf",
        "-qq",
        "-y",
        "-xx",
        "-s",
        WRITE_BYTES_MAX,
        "-e",
        TRACED_CALLS,
    ]);
    strace.args(["-e", "signal=none", "-o"]).arg(trace.path());
    strace.args(["timeout", "--signal=KILL", SECONDS_MAX]).arg(program.get_program());
    strace.args(program.get_args());
    for (name, value) in program.get_envs() {
        strace.env(name, value.unwrap_or_default());
    }

    let output = strace.output().expect("run strace (Debian's package strace)");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "the recorded program exited with {}:\n{said}", output.status);
    let text = std::fs::read_to_string(trace.path()).expect("read the trace");
    parse(&dir, &text)
}

fn parse(dir: &Path, trace: &str) -> Vec<Change> {
    let mut changes = Vec::new();
    // A call that is interrupted by another thread's call is split across two lines.
    let mut unfinished: HashMap<&str, (&str, usize)> = HashMap::new();
    for line in trace.lines() {
        let (thread, text) = line.split_once(' ').expect("each line begins with a thread id");
        let text = text.trim_start();
        if let Some(first) = text.strip_suffix(" <unfinished ...>") {
            unfinished.insert(thread, (first, changes.len()));
        } else if text.starts_with("<... ") {
            let (first, begun) = unfinished.remove(thread).expect("a resumed call has begun");
            let (_, second) = text.split_once(" resumed>").expect("the line has `resumed`");
            changes.append(&mut parse_call(dir, &format!("{first}{second}"), begun));
        } else {
            let begun = changes.len();
            changes.append(&mut parse_call(dir, text, begun));
        }
    }
    changes
}

/// Parses one call of the form `name(arguments) = result`. `strace` prints every byte of a string
/// as `\x` and two hex digits, so strings never contain punctuation.
fn parse_call(dir: &Path, call: &str, begun: usize) -> Vec<Change> {
    parse_changes(dir, call, begun).unwrap_or_default()
}

fn parse_changes(dir: &Path, call: &str, begun: usize) -> Option<Vec<Change>> {
    let (call, result) = call.rsplit_once(" = ")?;
    let (name, arguments) = call.trim_end().strip_suffix(')')?.split_once('(')?;
    if result.starts_with(['-', '?']) {
        return None;
    }

    let arguments: Vec<&str> = arguments.split(", ").collect();
    let inside = |path: PathBuf| path.strip_prefix(dir).map(Path::to_path_buf).ok();
    let mut names = names(&arguments).into_iter();
    let number = |text: &str| text.parse().expect("a number");
    // The file that the call's descriptor refers to, unless it has been deleted.
    let file = descriptor_path(arguments[0]).and_then(inside);

    let change = match name {
        "write" if arguments[0].starts_with("2<") => {
            let text = String::from_utf8(parse_quoted_string(arguments[1])).ok()?;
            return Some(text.lines().map(|line| Change::Note(line.to_owned())).collect());
        }
        "open" | "openat" | "creat" => {
            let path = inside(names.next()?)?;
            let flags =
                arguments.iter().skip_while(|argument| !argument.starts_with('"')).nth(1)?;
            let mut changes = Vec::new();
            if name == "creat" || flags.contains("O_CREAT") {
                changes.push(Change::Create(path.clone()));
            }
            if name == "creat" || flags.contains("O_TRUNC") {
                changes.push(Change::Resize { path, len: 0 });
            }
            return Some(changes);
        }
        "mkdir" | "mkdirat" => Change::CreateDir(inside(names.next()?)?),
        "unlink" | "unlinkat" | "rmdir" => Change::Remove(inside(names.next()?)?),
        "link" | "linkat" => {
            Change::Link { from: inside(names.next()?)?, to: inside(names.next()?)? }
        }
        "rename" | "renameat" | "renameat2" => {
            Change::Rename { from: inside(names.next()?)?, to: inside(names.next()?)? }
        }
        "write" | "pwrite64" => {
            let mut bytes = parse_quoted_string(arguments[1]);
            bytes.truncate(number(result));
            let offset = arguments.get(3).map(|offset| number(offset));
            Change::Write { path: file?, offset, bytes }
        }
        "ftruncate" => Change::Resize { path: file?, len: number(arguments[1]) },
        "fallocate" if arguments[1] == "0" => {
            Change::Grow { path: file?, len: number(arguments[2]) + number(arguments[3]) }
        }
        // Space that is allocated beyond the end of a file is not visible to reads.
        "fallocate" if arguments[1].starts_with("FALLOC_FL_KEEP_SIZE") => return None,
        "fsync" | "fdatasync" => Change::Sync { path: file?, begun },
        _ => {
            let inside = file.or_else(|| names.find_map(inside));
            assert!(inside.is_none(), "the system call `{name}` on {inside:?} is not supported");
            return None;
        }
    };
    Some(vec![change])
}

/// Returns the paths in a call's arguments. A relative path is resolved against the directory
/// descriptor that precedes it, as in `5<\x2f\x74>, "\x61"`.
fn names(arguments: &[&str]) -> Vec<PathBuf> {
    let mut base = PathBuf::new();
    let mut names = Vec::new();
    for argument in arguments {
        if argument.starts_with('"') {
            names.push(base.join(OsString::from_vec(parse_quoted_string(argument))));
        } else if let Some(dir) = descriptor_path(argument) {
            base = dir;
        }
    }
    names
}

/// Returns the path of a descriptor such as `3<\x2f\x74>`, or `None` if the file was deleted, as in
/// `3<\x2f\x74>(deleted)`.
fn descriptor_path(argument: &str) -> Option<PathBuf> {
    let (_, name) = argument.strip_suffix('>')?.split_once('<')?;
    Some(PathBuf::from(OsString::from_vec(bytes(name))))
}

fn parse_quoted_string(argument: &str) -> Vec<u8> {
    let quoted = argument.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    bytes(quoted.expect("the string was not truncated"))
}

fn bytes(text: &str) -> Vec<u8> {
    let digits = text.split("\\x").skip(1);
    digits.map(|byte| u8::from_str_radix(byte, 16).expect("two digits for each byte")).collect()
}
