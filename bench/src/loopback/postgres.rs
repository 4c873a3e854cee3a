//! Runs PostgreSQL with a synchronous standby, as an alternative backend for BullMQ jobs.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use flin_bench::output;
use rustix::process::geteuid;

use super::system::Ports;

/// The id of the `nobody` user and group. PostgreSQL refuses to run as root, so root starts it with
/// this id.
const UNPRIVILEGED: u32 = 65_534;

/// A PostgreSQL installation.
pub(super) struct Postgres {
    /// The absolute path of the directory that contains the binaries.
    programs: PathBuf,
}

impl Postgres {
    /// Returns the installation whose binaries are in the directory `programs`.
    ///
    /// # Errors
    /// Fails if the path is empty.
    pub(super) fn new(programs: &Path) -> Result<Postgres> {
        Ok(Postgres { programs: std::path::absolute(programs)? })
    }

    /// Creates both servers' data directories in `folder`, and returns the commands that start the
    /// primary and the standby. Apart from addresses and replication, the servers use their default
    /// settings.
    ///
    /// # Errors
    /// Fails if the data directories cannot be created.
    pub(super) fn commands(&self, ports: Ports, folder: &Path) -> Result<Vec<Command>> {
        let folder = std::path::absolute(folder)?;
        let primary_data = folder.join("primary");
        let standby_data = folder.join("standby");
        if geteuid().is_root() {
            chown(&folder, Some(UNPRIVILEGED), Some(UNPRIVILEGED))?;
        }

        let mut initdb = self.program("initdb");
        initdb.args(["--username=postgres", "--auth=trust", "--no-locale", "--encoding=UTF8"]);
        output(initdb.arg(&primary_data))
            .context("run initdb; as root, `nobody` needs access to the binaries and data")?;

        // A copy of a stopped server's files is a valid base backup.
        output(Command::new("cp").arg("--archive").args([&primary_data, &standby_data]))?;
        fs::write(standby_data.join("standby.signal"), "")?;

        let mut primary = self.server(&primary_data, ports.client(0));
        primary.args(["--synchronous_standby_names=standby", "--synchronous_commit=on"]);
        let mut standby = self.server(&standby_data, ports.client(1));
        standby.arg(format!(
            "--primary_conninfo=host=127.0.0.1 port={} user=postgres application_name=standby",
            ports.client(0)
        ));
        Ok(vec![primary, standby])
    }

    /// Returns whether the primary on `port` is serving and waits for its standby on every commit.
    pub(super) fn has_synchronous_standby(&self, port: u16) -> bool {
        let query = "SELECT state, sync_state FROM pg_stat_replication";
        self.query(port, query).is_ok_and(|rows| rows.trim() == "streaming|sync")
    }

    /// Checks that commits wait for two syncs of `sync_us` each: first the primary's, then the
    /// standby's.
    ///
    /// # Errors
    /// Fails if a commit is faster than that.
    pub(super) fn ensure_slow(&self, port: u16, sync_us: u64) -> Result<()> {
        let commits = format!(
            "DO $$ DECLARE began timestamptz; BEGIN FOR i IN 1..10 LOOP
                began := clock_timestamp();
                PERFORM pg_logical_emit_message(true, 'slow', '');
                COMMIT;
                ASSERT clock_timestamp() - began >= 2 * interval '{sync_us} microseconds',
                    'PostgreSQL committed before two slow syncs could finish';
            END LOOP; END $$"
        );
        self.query(port, &commits).map(drop)
    }

    fn query(&self, port: u16, sql: &str) -> Result<String> {
        let mut psql = self.program("psql");
        psql.args(["--no-psqlrc", "--tuples-only", "--no-align", "--username=postgres"]);
        psql.args(["--host=127.0.0.1", &format!("--port={port}"), "--command", sql]);
        output(&mut psql)
    }

    fn server(&self, data: &Path, port: u16) -> Command {
        let mut server = self.program("postgres");
        server.arg("-D").arg(data).arg(format!("--port={port}"));
        server.args(["--listen_addresses=127.0.0.1", "--unix_socket_directories="]);
        server
    }

    /// Returns a command that runs one of the PostgreSQL binaries.
    pub(super) fn program(&self, name: &str) -> Command {
        let mut command = Command::new(self.programs.join(name));
        if geteuid().is_root() {
            // That user may not have access to the current directory.
            command.uid(UNPRIVILEGED).gid(UNPRIVILEGED).current_dir("/");
        }
        command
    }
}
