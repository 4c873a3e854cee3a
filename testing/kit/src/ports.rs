//! Finds free TCP ports on the loopback interface.
//!
//! All ports are below the system's ephemeral range, because an outgoing connection could otherwise
//! take a port before the server binds it, or while the server restarts.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

/// The start and the length of the range that [`free_ports`] searches.
const SHARED_FIRST: u16 = 20_000;
const SHARED_COUNT: u16 = 10_000;

/// The port at which [`free_ports_from`] gives up.
const LAST: u16 = 32_000;
/// The distance between the candidates of [`free_ports_from`]. It exceeds the gaps between the
/// ports of a running cluster, so that no second server is placed inside that cluster's range.
const STEP: usize = 50;

/// Returns the first of `count` consecutive free ports.
///
/// No other caller in this process receives these ports until the whole range has been handed out,
/// so they stay available while their server is down. Other processes search other parts of the
/// range.
///
/// # Errors
/// Fails if the range has no such ports.
pub fn free_ports(count: u16) -> io::Result<u16> {
    static TAKEN: AtomicU32 = AtomicU32::new(0);

    // Test binaries that start together have adjacent process IDs. Scatter their starting points so
    // that their ports do not overlap.
    let start = std::process::id().wrapping_mul(3_821);
    let next_candidate = || {
        let position = start.wrapping_add(TAKEN.fetch_add(count.into(), Ordering::Relaxed));
        SHARED_FIRST + (position % u32::from(SHARED_COUNT)) as u16
    };
    first_free(std::iter::repeat_with(next_candidate).take(SHARED_COUNT.into()), count)
}

/// Returns the first of `count` consecutive free ports at or above `lowest`, for callers that need
/// predictable addresses. Unlike [`free_ports`], it returns the same ports again until a server
/// binds them.
///
/// # Errors
/// Fails if there are no such ports.
pub fn free_ports_from(lowest: u16, count: u16) -> io::Result<u16> {
    first_free((lowest..LAST).step_by(STEP), count)
}

fn first_free(mut candidates: impl Iterator<Item = u16>, count: u16) -> io::Result<u16> {
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    candidates
        .find(|first| (*first..first + count).all(is_free))
        .ok_or_else(|| io::Error::other(format!("no {count} consecutive ports are free")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_not_handed_out_twice() {
        let first = free_ports(5).unwrap();
        let second = free_ports(5).unwrap();
        assert!(first.abs_diff(second) >= 5, "{first} and {second}");
    }

    #[test]
    fn port_in_use_is_skipped() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(first_free([port - 1].into_iter(), 2).is_err());
    }
}
