//! Divides the open file limit between clients and the engine, because a node that runs out of file
//! descriptors cannot open its own log.

use std::ops::RangeInclusive;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use crate::settings::Settings;

/// The bounds on the number of files that the engine keeps open. The maximum is enough for 900 GiB
/// of data. With too few, most reads would have to open a file first.
const ENGINE_FILES: RangeInclusive<u64> = 1_024..=16_384;
/// The file descriptors reserved for log files and connections to other nodes.
const OTHER_FILES: u64 = 1_024;
/// The number of client ports. The two RESP ports and the gRPC port each accept `max_connections`.
const CLIENT_PORTS: u64 = 3;

/// The number of file descriptors allotted to each consumer.
#[derive(Debug, PartialEq, Eq)]
struct OpenFiles {
    connections_per_port: u64,
    engine: u64,
}

/// Raises the open file limit as far as the system allows, and lowers `max_connections` to fit
/// within that limit.
pub(crate) fn fit_open_files(settings: &mut Settings) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        warn!(%error, "cannot raise the open file limit");
    }

    let files = limit();
    let max_connections = divide(files, settings.max_connections as u64).connections_per_port;
    if max_connections < settings.max_connections as u64 {
        warn!(files, max_connections, "lowered max_connections: the open file limit is too low");
        settings.max_connections = max_connections as usize;
    }
}

/// Returns the number of files that the engine may keep open.
pub(super) fn engine_limit(settings: &Settings) -> i32 {
    divide(limit(), settings.max_connections as u64).engine as i32
}

fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Divides `limit`. The engine gets one eighth of it, plus whatever the clients do not need.
fn divide(limit: u64, max_connections: u64) -> OpenFiles {
    let for_engine = |files: u64| files.clamp(*ENGINE_FILES.start(), *ENGINE_FILES.end());
    let shared = limit.saturating_sub(OTHER_FILES);
    let possible = shared.saturating_sub(for_engine(limit / 8)) / CLIENT_PORTS;
    let connections_per_port = max_connections.min(possible).max(1);
    let engine = for_engine(shared.saturating_sub(CLIENT_PORTS * connections_per_port));
    OpenFiles { connections_per_port, engine }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_gets_an_eighth_of_the_open_files_plus_those_unused_by_clients() {
        for (limit, connections_per_port, engine) in [
            (u64::MAX, 10_000, 16_384),
            (40_000, 10_000, 8_976),
            (20_000, 5_492, 2_500),
            (4_096, 682, 1_026),
            (1_024, 1, 1_024),
        ] {
            assert_eq!(divide(limit, 10_000), OpenFiles { connections_per_port, engine });
        }
    }
}
