//! The `flin import` and `flin export` commands.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use flin_migrate::{
    self as migrate, Endpoint, FileTarget, Flavor, Method, Monitor, Progress, Selection, Stage,
};
use flin_tls::{Connector, Identity};
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

use crate::connection::Target;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, key_value_table, print};
use crate::progress::ProgressLine;
use crate::redis_url::RedisUrl;
use crate::selection::SelectionOptions;
use crate::units::{bytes, pluralize, seconds};

const REDIS_PORT: u16 = 6379;
const REDIS_PASSWORD: &str = "FLIN_REDIS_PASSWORD";
/// How long to wait before reconnecting to the target. A node may spend 5 s looking for a leader
/// and 10 s waiting for a majority.
const RECONNECT_DELAY: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub(crate) struct Import {
    #[command(flatten)]
    options: Options,
    /// Keep replaying writes from Redis until the cut-over. To cut over, stop the Redis clients,
    /// then press Ctrl-C
    #[arg(long)]
    follow: bool,
    /// Read from Redis with SCAN and DUMP instead of as a replica, so that Redis does not fork
    #[arg(long, conflicts_with = "follow")]
    scan: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Export {
    #[command(flatten)]
    options: Options,
    /// The server that will load the file. Without this option, streams that would crash some
    /// servers are omitted
    #[arg(long = "for", value_name = "SERVER")]
    server: Option<Server>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Server {
    #[value(name = "redis-7.0", alias = "redis-7.2")]
    Redis7_0,
    #[value(name = "redis-7.4")]
    Redis7_4,
    #[value(name = "redis-8.8")]
    Redis8_8,
    #[value(name = "valkey-9.1")]
    Valkey9_1,
}

impl From<Server> for Flavor {
    fn from(server: Server) -> Flavor {
        match server {
            Server::Redis7_0 => Flavor::Redis7_0,
            Server::Redis7_4 => Flavor::Redis7_4,
            Server::Redis8_8 => Flavor::Redis8_8,
            Server::Valkey9_1 => Flavor::Valkey9_1,
        }
    }
}

/// The options shared by import and export.
#[derive(Debug, Args)]
struct Options {
    /// An RDB file, or a server URL such as `redis://USER:PASSWORD@HOST:PORT` or `rediss://...`.
    /// The password can also be set in FLIN_REDIS_PASSWORD
    #[arg(value_name = "FILE_OR_URL")]
    location: String,
    #[command(flatten)]
    keys: SelectionOptions,
    /// Allow a target that already contains selected keys, and overwrite items that have the same
    /// name
    #[arg(long)]
    replace: bool,
    /// Skip the final comparison of source and target, which reads both of them again
    #[arg(long)]
    no_compare: bool,
    /// The CAs to trust for `rediss://`. Defaults to the system's CAs
    #[arg(long, value_name = "FILE")]
    redis_ca_file: Option<PathBuf>,
    /// The client certificate for `rediss://`, if Redis requires one
    #[arg(long, value_name = "FILE")]
    redis_cert_file: Option<PathBuf>,
    /// The client certificate's private key, if it is not in the certificate file
    #[arg(long, value_name = "FILE", requires = "redis_cert_file")]
    redis_key_file: Option<PathBuf>,
    /// Flin's RESP port. Defaults to the port just below the gRPC port in --address
    #[arg(long, value_name = "HOST:PORT")]
    resp_address: Option<String>,
}

pub(crate) fn import(flin: &Target, format: Format, import: Import) -> Result<()> {
    let Import { options, follow, scan } = import;
    let source = options.redis()?;
    let target = options.target(options.flin(flin)?, options.keys.selection()?);
    let method = match (follow, scan) {
        (true, _) => Method::Follow,
        (_, true) => Method::Scan,
        _ => Method::Snapshot,
    };

    if source.is_none() && method != Method::Snapshot {
        let message = "--follow and --scan need a URL such as redis://HOST:6379";
        return Err(Failure::Invalid(message.to_owned()));
    }
    if source.is_none() && lacks_scheme(&options.location) {
        // Leave the location out of the message, because it may contain a password.
        let message =
            "there is no such file\nto import from a server, give its URL: redis://HOST:PORT";
        return Err(Failure::Invalid(message.to_owned()));
    }

    run(format, move |monitor| match source {
        Some(source) => migrate::copy_server(&source, &target, method, monitor),
        None => migrate::import_file(Path::new(&options.location), &target, monitor),
    })
}

/// Returns whether `location` looks like `HOST:PORT` and is not an existing file.
fn lacks_scheme(location: &str) -> bool {
    let has_port = location.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    has_port && !Path::new(location).exists()
}

pub(crate) fn export(flin: &Target, format: Format, export: Export) -> Result<()> {
    let Export { options, server } = export;
    let selection = options.keys.selection()?;
    selection.require_flin_source()?;
    let source = options.flin(flin)?;
    let target = options.redis()?;
    if target.is_some() && server.is_some() {
        return Err(Failure::Invalid("--for is for files: leave it out with a URL".to_owned()));
    }

    run(format, move |monitor| match target {
        Some(redis) => {
            let target = options.target(redis, selection);
            migrate::copy_server(&source, &target, Method::Scan, monitor)
        }
        None => {
            let file = FileTarget {
                path: options.location.into(),
                flavor: server.map(Flavor::from).unwrap_or_default(),
                replace: options.replace,
                compare: !options.no_compare,
                selection,
            };
            migrate::export_file(&source, &file, monitor)
        }
    })
}

/// Returns the endpoint of Flin's RESP port, which is at `resp_address` if that is given.
pub(crate) fn flin_endpoint(flin: &Target, resp_address: Option<&String>) -> Result<Endpoint> {
    Ok(Endpoint {
        address: resp_address.cloned().map_or_else(|| flin.resp_address(), Ok)?,
        user: flin.user().map(|user| user.to_owned().into()),
        password: flin.password()?.map(Into::into),
        connector: flin.connector()?,
        reconnect_delay: Duration::ZERO,
        selection: Selection::default(),
    })
}

/// Prepares `endpoint` for receiving the keys of `selection`.
pub(crate) fn as_target(endpoint: Endpoint, selection: Selection) -> Endpoint {
    Endpoint { reconnect_delay: RECONNECT_DELAY, selection, ..endpoint }
}

impl Options {
    fn flin(&self, flin: &Target) -> Result<Endpoint> {
        flin_endpoint(flin, self.resp_address.as_ref())
    }

    /// Returns the Redis endpoint, or `None` if the location is a file.
    fn redis(&self) -> Result<Option<Endpoint>> {
        let location = &self.location;
        if location.contains("://") && location.matches('/').count() > 2 && !location.ends_with('/')
        {
            let message = "end the URL after the port, and choose a database with --db FROM[:TO]";
            return Err(Failure::Invalid(message.to_owned()));
        }
        let Some(url) = RedisUrl::with_default_port(location, REDIS_PORT)? else {
            return Ok(None);
        };

        let password = url.password.or_else(|| std::env::var(REDIS_PASSWORD).ok());
        Ok(Some(Endpoint {
            address: url.address,
            user: url.user.map(Into::into),
            password: password.filter(|password| !password.is_empty()).map(Into::into),
            connector: self.redis_connector(url.has_tls)?,
            reconnect_delay: Duration::ZERO,
            selection: Selection::default(),
        }))
    }

    fn redis_connector(&self, has_tls: bool) -> Result<Connector> {
        let connector = match (&self.redis_ca_file, &self.redis_cert_file) {
            (Some(path), _) => Connector::from_ca_file(path),
            (None, _) if has_tls => Connector::from_system_roots(),
            (None, None) => return Ok(Connector::plain()),
            (None, Some(_)) => {
                let message = "a client certificate needs TLS: begin the URL with rediss://";
                return Err(Failure::Invalid(message.to_owned()));
            }
        };
        let connector = connector.map_err(|error| {
            Failure::Invalid(format!("{error}\nname the CAs of Redis with --redis-ca-file"))
        })?;

        let Some(certificate) = &self.redis_cert_file else { return Ok(connector) };
        let key = self.redis_key_file.as_ref().unwrap_or(certificate);
        let identity = Identity::from_files(certificate, key).map_err(|error| {
            Failure::Invalid(format!("{error}\ncheck --redis-cert-file and --redis-key-file"))
        })?;
        Ok(connector.with_identity(identity))
    }

    fn target(&self, endpoint: Endpoint, selection: Selection) -> migrate::Target {
        let endpoint = as_target(endpoint, selection);
        migrate::Target { endpoint, replace: self.replace, compare: !self.no_compare }
    }
}

/// Runs a migration on a separate thread, and prints its progress and result.
fn run(
    format: Format,
    migration: impl FnOnce(&Monitor) -> Result<(), migrate::Error> + Send + 'static,
) -> Result<()> {
    let monitor =
        Arc::new(Monitor::new(|notice| ProgressLine::interrupt(&format!("flin: {notice}"))));
    let start = Instant::now();
    let shared = Arc::clone(&monitor);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let thread = runtime.spawn_blocking(move || migration(&shared));

    let result = runtime.block_on(async {
        tokio::select! {
            result = thread => Ok(result.map_err(std::io::Error::other)??),
            result = watch(&monitor) => result,
        }
    });
    runtime.shutdown_background();
    result?;

    let Progress { keys, bytes, libraries, writes, compared, omitted, .. } = monitor.progress();
    if keys + libraries + writes + omitted == 0 {
        eprintln!("flin: nothing was copied; if that is unexpected, check the source and --db");
    }
    let seconds = start.elapsed().as_secs_f64();
    print(&Report { keys, bytes, libraries, writes, compared, omitted, seconds }, format)?;
    if omitted > 0 { Err(Failure::Omitted) } else { Ok(()) }
}

/// Shows the progress. Ctrl-C starts the cut-over if that is possible, and aborts the migration
/// otherwise.
async fn watch(monitor: &Monitor) -> Result<()> {
    let mut line = ProgressLine::new();
    let mut interrupts = signal(SignalKind::interrupt())?;
    let pause = Duration::from_millis(if line.is_terminal() { 200 } else { 2_000 });
    loop {
        let is_interrupted = tokio::time::timeout(pause, interrupts.recv()).await.is_ok();
        let progress = monitor.progress();
        match progress.stage {
            _ if !is_interrupted => line.show(&describe(progress, monitor.last_written_key())),
            Stage::Following if !monitor.is_cutting_over() => monitor.cut_over(),
            Stage::Comparing => return Err(Failure::ComparisonInterrupted),
            _ => return Err(Failure::Interrupted),
        }
    }
}

fn describe(progress: Progress, last_written: Option<String>) -> String {
    let Progress { stage, keys, writes, lag_bytes, stale_keys, .. } = progress;
    let mut replayed = format!("{}, {} behind", pluralize(writes, "write"), bytes(lag_bytes));
    if stale_keys > 0 {
        replayed += &format!(", {} to copy again", pluralize(stale_keys, "key"));
    }
    match stage {
        Stage::Preparing => "checking the source".to_owned(),
        Stage::Copying => format!("copying: {}, {}", pluralize(keys, "key"), bytes(progress.bytes)),
        Stage::Following => format!("following: {replayed}; stop the clients, then press Ctrl-C"),
        Stage::Draining => match last_written {
            Some(key) => format!("waiting until writes stop, the last went to {key}: {replayed}"),
            None => format!("waiting until writes stop: {replayed}"),
        },
        Stage::Comparing => format!("comparing: {}", pluralize(progress.compared, "key")),
    }
}

#[derive(Serialize)]
struct Report {
    keys: u64,
    bytes: u64,
    libraries: u64,
    writes: u64,
    compared: u64,
    omitted: u64,
    seconds: f64,
}

impl Printable for Report {
    fn table(&self) -> String {
        key_value_table(&[
            ("Keys", format!("{} ({})", self.keys, bytes(self.bytes))),
            ("Libraries", self.libraries.to_string()),
            ("Replayed writes", self.writes.to_string()),
            ("Compared keys", self.compared.to_string()),
            ("Not carried over", self.omitted.to_string()),
            ("Time", seconds(self.seconds.round() as u64)),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_are_not_mistaken_for_a_missing_file() {
        assert!(lacks_scheme("old:6379"));
        assert!(lacks_scheme("[::1]:6379"));
        assert!(!lacks_scheme("dump.rdb"));
        assert!(!lacks_scheme("dump-12:30.rdb"));
    }
}
