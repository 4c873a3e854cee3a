//! Recording the changes that a program makes in a directory, with `strace`.

use std::collections::HashMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A change that a program made, in the order in which the system calls returned. Paths are
/// relative to the recorded directory.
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
        /// Its new length.
        len: usize,
    },
    /// A file was extended, unless it was longer.
    Grow {
        /// The file.
        path: PathBuf,
        /// Its minimum length.
        len: usize,
    },
    /// Bytes were written.
    Write {
        /// The file.
        path: PathBuf,
        /// The offset of the first one; `None` is the end of the file.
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
    /// A file or directory was renamed, and replaced what had the new name.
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
        /// The file.
        path: PathBuf,
        /// The number of changes before the sync began. Later ones may not be durable.
        begun: usize,
    },
    /// The program wrote a line to standard error.
    Note(String),
}

/// The system calls that change files. Those with a question mark do not exist on all
/// architectures.
const TRACED_CALLS: &str = "trace=?open,openat,?creat,write,writev,pwrite64,pwritev,pwritev2,truncate,ftruncate,fallocate,?mkdir,mkdirat,?rename,?renameat,renameat2,?link,linkat,?unlink,unlinkat,?rmdir,?symlink,symlinkat,fsync,fdatasync,sync,syncfs,copy_file_range,sendfile,splice,io_uring_enter";

/// The most bytes of a single write that are recorded.
const WRITE_BYTES_MAX: &str = "8388608";

/// A program that runs longer is killed, and the recording fails.
const SECONDS_MAX: &str = "300";

/// Adds a note to the changes that are being recorded. It is written directly to standard error,
/// which libtest does not capture.
pub(crate) fn note(text: &str) {
    // A single call, so that it is a single change.
    io::stderr().write_all(format!("{text}\n").as_bytes()).expect("write to standard error");
}

/// Runs `program` to its end and returns its changes in the existing directory `dir`.
///
/// # Panics
/// If `strace` is missing or may not trace, if the program fails or runs longer than five minutes,
/// or if it uses a system call that this module does not support.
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
    assert!(output.status.success(), "the recorded program ended with {}:\n{said}", output.status);
    let text = std::fs::read_to_string(trace.path()).expect("read the trace");
    parse(&dir, &text)
}

fn parse(dir: &Path, trace: &str) -> Vec<Change> {
    let mut changes = Vec::new();
    // Calls that are interrupted by those of another thread take two lines.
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

/// Parses one call: `name(arguments) = result`. All bytes of strings are written as `\x` and two
/// digits, so that they contain no punctuation.
fn parse_call(dir: &Path, call: &str, begun: usize) -> Vec<Change> {
    changes_of(dir, call, begun).unwrap_or_default()
}

fn changes_of(dir: &Path, call: &str, begun: usize) -> Option<Vec<Change>> {
    let (call, result) = call.rsplit_once(" = ")?;
    let (name, arguments) = call.trim_end().strip_suffix(')')?.split_once('(')?;
    if result.starts_with(['-', '?']) {
        return None;
    }
    let arguments: Vec<&str> = arguments.split(", ").collect();
    let inside = |path: PathBuf| path.strip_prefix(dir).map(Path::to_path_buf).ok();
    let mut names = names(&arguments).into_iter();
    let number = |text: &str| text.parse().expect("a number");
    // The file of calls with a descriptor, unless it was removed.
    let file = open_file(arguments[0]).and_then(inside);
    let change = match name {
        "write" if arguments[0].starts_with("2<") => {
            let text = String::from_utf8(string(arguments[1])).ok()?;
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
            let mut bytes = string(arguments[1]);
            bytes.truncate(number(result));
            let offset = arguments.get(3).map(|offset| number(offset));
            Change::Write { path: file?, offset, bytes }
        }
        "ftruncate" => Change::Resize { path: file?, len: number(arguments[1]) },
        "fallocate" if arguments[1] == "0" => {
            Change::Grow { path: file?, len: number(arguments[2]) + number(arguments[3]) }
        }
        // Space beyond the end of a file cannot be read.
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

/// The paths in the arguments of a call. A relative one follows the descriptor of its directory:
/// `5<\x2f\x74>, "\x61"`.
fn names(arguments: &[&str]) -> Vec<PathBuf> {
    let mut below = PathBuf::new();
    let mut names = Vec::new();
    for argument in arguments {
        if argument.starts_with('"') {
            names.push(below.join(OsString::from_vec(string(argument))));
        } else if let Some(dir) = open_file(argument) {
            below = dir;
        }
    }
    names
}

/// The path of a descriptor: `3<\x2f\x74>`; `None` if the file was removed, as in
/// `3<\x2f\x74>(deleted)`.
fn open_file(argument: &str) -> Option<PathBuf> {
    let (_, name) = argument.strip_suffix('>')?.split_once('<')?;
    Some(PathBuf::from(OsString::from_vec(bytes(name))))
}

fn string(argument: &str) -> Vec<u8> {
    let quoted = argument.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    bytes(quoted.expect("the string was not truncated"))
}

fn bytes(text: &str) -> Vec<u8> {
    let digits = text.split("\\x").skip(1);
    digits.map(|byte| u8::from_str_radix(byte, 16).expect("two digits for each byte")).collect()
}
