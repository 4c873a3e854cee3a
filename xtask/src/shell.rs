//! Runs external commands. Their output is captured, and errors include its last lines.

use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use flin_kit::log::{TAIL_LINES, tail, tail_of_file};
use flin_kit::{Process, kill_tree};

/// A builder for a command line and its environment.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    program: OsString,
    args: Vec<OsString>,
    env: Vec<(String, OsString)>,
    without_env: Vec<OsString>,
    dir: Option<PathBuf>,
    timeout: Option<Duration>,
    silence: Option<Duration>,
}

/// Starts building a command that runs `program`.
pub(crate) fn run(program: impl AsRef<OsStr>) -> Run {
    Run {
        program: program.as_ref().to_owned(),
        args: Vec::new(),
        env: Vec::new(),
        without_env: Vec::new(),
        dir: None,
        timeout: None,
        silence: None,
    }
}

impl Run {
    pub(crate) fn arg(mut self, arg: impl AsRef<OsStr>) -> Self {
        self.args.push(arg.as_ref().to_owned());
        self
    }

    pub(crate) fn args<I, S>(mut self, args: I) -> Self
    where
        I: IntoIterator<Item = S>,
        S: AsRef<OsStr>,
    {
        self.args.extend(args.into_iter().map(|arg| arg.as_ref().to_owned()));
        self
    }

    pub(crate) fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.env.push((name.to_owned(), value.as_ref().to_owned()));
        self
    }

    /// Removes a variable from the environment that the command inherits.
    pub(crate) fn without_env(mut self, name: impl AsRef<OsStr>) -> Self {
        self.without_env.push(name.as_ref().to_owned());
        self
    }

    pub(crate) fn dir(mut self, dir: impl AsRef<Path>) -> Self {
        self.dir = Some(dir.as_ref().to_owned());
        self
    }

    /// Runs the command at low CPU priority.
    pub(crate) fn low_priority(self) -> Self {
        self.through(run("nice"))
    }

    /// Runs the command only when the CPU is otherwise idle.
    pub(crate) fn when_idle(self) -> Self {
        self.through(run("chrt").args(["--idle", "0"]))
    }

    /// Runs the command through `launcher`, by appending the command line to the launcher's
    /// arguments.
    pub(crate) fn through(self, launcher: Self) -> Self {
        let Self { program, args, .. } = launcher.arg(&self.program).args(&self.args);
        Self { program, args, ..self }
    }

    /// Kills the command and fails if it is still running after `timeout`.
    pub(crate) fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Kills the command and its descendants, and fails, if it writes nothing to its log for the
    /// given duration.
    pub(crate) fn silence(mut self, silence: Duration) -> Self {
        self.silence = Some(silence);
        self
    }

    /// Runs the command and returns its standard output, trimmed of surrounding whitespace.
    pub(crate) fn output(self) -> Result<String> {
        let ended = self.capture()?;
        if ended.status.success() {
            return Ok(ended.out.trim().to_owned());
        }
        let output = if ended.err.trim().is_empty() { &ended.out } else { &ended.err };
        bail!("{self} exited with {}\n{}", ended.status, tail(output, TAIL_LINES))
    }

    /// Runs the command, and only shows its output if it fails.
    pub(crate) fn quiet(self) -> Result<()> {
        self.output().map(drop)
    }

    /// Runs the command without printing anything, and returns whether it succeeded.
    pub(crate) fn succeeds(self) -> bool {
        self.capture().is_ok_and(|ended| ended.status.success())
    }

    /// Runs the command and appends its output to the file `log`.
    pub(crate) fn logged(self, log: &Path) -> Result<()> {
        let status = self.status_logged(log)?;
        if status.success() {
            return Ok(());
        }
        bail!("{self} exited with {status}; the end of {}:\n{}", log.display(), tail_of_file(log))
    }

    /// Runs the command like [`Run::logged`], but returns the exit status.
    pub(crate) fn status_logged(&self, log: &Path) -> Result<ExitStatus> {
        if let Some(dir) = log.parent() {
            std::fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;
        }
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("open {}", log.display()))?;
        writeln!(file, "$ {self}")?;

        let mut command = self.command();
        command.stdout(file.try_clone()?).stderr(file);
        let mut child = self.spawn(command)?;
        self.wait(&mut child, Some(log))
    }

    /// Runs the command with its output on the user's terminal.
    pub(crate) fn shown(self) -> Result<()> {
        let mut child = self.spawn(self.command())?;
        let status = self.wait(&mut child, None)?;
        if status.success() { Ok(()) } else { bail!("{self} exited with {status}") }
    }

    /// Starts the command in its own session, so that it outlives this process.
    pub(crate) fn detached(self, log: &Path) -> Result<()> {
        let file = File::create(log).with_context(|| format!("create {}", log.display()))?;
        let mut session = run("setsid").arg("--fork").arg(&self.program).args(&self.args);
        session.env.clone_from(&self.env);
        let mut command = session.command();
        command.stdout(file.try_clone()?).stderr(file);
        let mut child = session.spawn(command)?;
        session.wait(&mut child, None)?;
        Ok(())
    }

    /// Starts the command in the background, with its output in a new file `log`.
    pub(crate) fn background(self, log: &Path) -> Result<Process> {
        File::create(log).with_context(|| format!("create {}", log.display()))?;
        Process::start(&mut self.command(), log).with_context(|| format!("start {self}"))
    }

    /// Starts the command with pipes for its input and output, and its errors in the file `log`.
    pub(crate) fn interactive(self, log: File) -> Result<Child> {
        let mut command = self.command();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        command.spawn().with_context(|| format!("start {self}"))
    }

    /// Replaces this process with the command. Only returns if that fails.
    pub(crate) fn replace(self) -> anyhow::Error {
        let error = self.command().exec();
        anyhow!(error).context(format!("start {self}"))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.args);
        for name in &self.without_env {
            command.env_remove(name);
        }
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        if let Some(dir) = &self.dir {
            command.current_dir(dir);
        }
        command
    }

    fn spawn(&self, mut command: Command) -> Result<Child> {
        command.stdin(Stdio::null()).spawn().with_context(|| format!("start {self}"))
    }

    fn capture(&self) -> Result<CapturedOutput> {
        let mut command = self.command();
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.spawn(command)?;
        let out = child.stdout.take().map(read_in_background);
        let err = child.stderr.take().map(read_in_background);
        let status = self.wait(&mut child, None)?;
        let text = |reader: Option<std::thread::JoinHandle<String>>| {
            reader.and_then(|reader| reader.join().ok()).unwrap_or_default()
        };
        Ok(CapturedOutput { status, out: text(out), err: text(err) })
    }

    /// Waits for the child process to exit. Kills it if it exceeds its timeout or writes nothing to
    /// `log` for too long.
    fn wait(&self, child: &mut Child, log: Option<&Path>) -> Result<ExitStatus> {
        if self.timeout.is_none() && self.silence.is_none() {
            return child.wait().with_context(|| format!("wait for {self}"));
        }

        let size = || log.and_then(|log| log.metadata().ok()).map_or(0, |meta| meta.len());
        let began = Instant::now();
        let mut size_seen = size();
        let mut changed_at = began;
        let mut pause = Duration::from_millis(2);
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(status);
            }

            let current_size = size();
            if current_size != size_seen {
                size_seen = current_size;
                changed_at = Instant::now();
            }

            let over = |limit: Option<Duration>, since: Instant| {
                limit.filter(|limit| since.elapsed() >= *limit).map(|limit| limit.as_secs())
            };
            let reason = over(self.timeout, began)
                .map(|seconds| format!("was still running after {seconds} s"))
                .or_else(|| {
                    over(self.silence, changed_at)
                        .map(|seconds| format!("said nothing for {seconds} s"))
                });
            if let Some(reason) = reason {
                kill_tree(child.id());
                child.wait().ok();
                bail!("{self} {reason}");
            }

            std::thread::sleep(pause);
            pause = (pause * 2).min(Duration::from_millis(100));
        }
    }
}

impl std::fmt::Display for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = Path::new(&self.program).file_name().unwrap_or(&self.program);
        let mut line = name.to_string_lossy().into_owned();
        for arg in &self.args {
            let _ = write!(line, " {}", arg.to_string_lossy());
        }
        // Truncate the line, because some arguments are whole documents. Arguments never contain
        // secrets.
        match line.char_indices().nth(200) {
            Some((end, _)) => write!(f, "`{}...`", &line[..end]),
            None => write!(f, "`{line}`"),
        }
    }
}

struct CapturedOutput {
    status: ExitStatus,
    out: String,
    err: String,
}

fn read_in_background(mut pipe: impl Read + Send + 'static) -> std::thread::JoinHandle<String> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).ok();
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Looks up `program` on the `PATH`.
pub(crate) fn find(program: &str) -> Option<PathBuf> {
    // Also search the `sbin` directories, which are not on an ordinary user's `PATH`.
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|dir| dir.join(program))
        .find(|file| file.is_file())
}

/// Returns whether this process is running as root.
pub(crate) fn is_root() -> bool {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self").is_ok_and(|meta| meta.uid() == 0)
}

#[cfg(test)]
mod tests {
    use flin_kit::log::last_line;

    use super::*;

    #[test]
    fn output_is_trimmed() {
        assert_eq!(run("echo").arg(" word ").output().unwrap(), "word");
    }

    #[test]
    fn failure_names_the_command_and_shows_its_output() {
        let error = run("sh").args(["-c", "echo broken >&2; exit 3"]).output().unwrap_err();
        let text = error.to_string();
        assert!(text.contains("`sh -c"), "{text}");
        assert!(text.contains("broken"), "{text}");
    }

    #[test]
    fn missing_binary_is_reported() {
        let error = run("no-such-program-here").quiet().unwrap_err();
        assert!(error.to_string().contains("no-such-program-here"));
    }

    #[test]
    fn process_that_does_not_exit_is_stopped() {
        let error = run("sleep").arg("60").timeout(Duration::from_millis(50)).quiet().unwrap_err();
        assert!(error.to_string().contains("still running"));
    }

    #[test]
    fn silent_process_is_stopped_along_with_its_children() {
        let log = std::env::temp_dir().join(format!("xtask-silence-{}", std::process::id()));
        let silence = Duration::from_millis(200);
        let script = "sleep 60 & echo $!; wait";
        let error = run("sh").args(["-c", script]).silence(silence).logged(&log).unwrap_err();
        assert!(error.to_string().contains("said nothing"), "{error}");

        let pid = last_line(&log).unwrap();
        std::fs::remove_file(&log).unwrap();

        // The kernel kills the process asynchronously, and it may remain as a zombie.
        let stat = || std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let lives = |stat: &str| !stat.is_empty() && !stat.contains(") Z ");
        let deadline = Instant::now() + Duration::from_secs(60);
        while lives(&stat()) {
            assert!(Instant::now() < deadline, "{}", stat());
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}
