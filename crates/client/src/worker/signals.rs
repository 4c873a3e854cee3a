//! Stops a worker when the process receives SIGTERM or SIGINT.

use std::convert::Infallible;
use std::{io, process};

use tracing::{info, warn};

use super::stop::Stop;

/// Requests `stop` on the first signal, and ends the process on the second. Returns only if the
/// signal handlers cannot be installed.
pub(super) async fn watch(stop: Stop) -> io::Error {
    let Err(error) = stop_then_exit(stop).await;
    error
}

async fn stop_then_exit(stop: Stop) -> io::Result<Infallible> {
    let mut signals = Signals::install()?;

    let signal = signals.next().await;
    info!(signal, "stopping after the running jobs; send the signal again to exit immediately");
    stop.request();

    let signal = signals.next().await;
    warn!(signal, "exiting without waiting for the running jobs");
    // Shells report this exit code for a process that a signal has ended.
    process::exit(128 + signal)
}

#[cfg(unix)]
struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Signals {
    fn install() -> io::Result<Signals> {
        use tokio::signal::unix::{SignalKind, signal};

        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for a signal, and returns its number.
    async fn next(&mut self) -> i32 {
        use tokio::signal::unix::SignalKind;

        tokio::select! {
            _ = self.terminate.recv() => SignalKind::terminate().as_raw_value(),
            _ = self.interrupt.recv() => SignalKind::interrupt().as_raw_value(),
        }
    }
}

#[cfg(windows)]
struct Signals(tokio::signal::windows::CtrlC);

#[cfg(windows)]
impl Signals {
    const SIGINT: i32 = 2;

    fn install() -> io::Result<Signals> {
        tokio::signal::windows::ctrl_c().map(Signals)
    }

    /// Waits for Ctrl-C, and returns the number of the corresponding signal.
    async fn next(&mut self) -> i32 {
        self.0.recv().await;
        Signals::SIGINT
    }
}
