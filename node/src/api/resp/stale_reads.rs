//! Decides whether a follower replica may serve a connection's reads.
//!
//! READONLY enables stale reads, and READWRITE and RESET disable them. A connection still reads its
//! own writes. On port 6384 this holds because the node executes writes as the leader (except for
//! keys in a key family), so it has already applied them. A write that another node executed for
//! the connection may not have arrived here yet, so leaders serve the connection's reads until the
//! write is certain to have arrived.

use flin_commands::{Command, Flag, Mode, Scope};
use flin_groups::STALENESS_MAX;
use tokio::time::Instant;

/// A connection's stale read setting and its recent writes.
#[derive(Debug, Default)]
pub(super) struct StaleReads {
    /// Whether the connection has sent READONLY. A change takes effect with the next request.
    pub(super) is_allowed: bool,
    /// Whether the pipeline that is being assembled writes through other nodes.
    writing: bool,
    /// When the last such pipeline was answered.
    wrote: Option<Instant>,
}

impl StaleReads {
    /// Returns whether a follower may serve `command`, which is the next request on a port in the
    /// given `mode`.
    pub(super) fn admits(&mut self, command: &Command, mode: Mode) -> bool {
        if command.has(Flag::Write) {
            self.writing |= mode == Mode::Proxy || command.scope == Scope::Cluster;
        }
        let is_settled = || self.wrote.is_none_or(|moment| moment.elapsed() > STALENESS_MAX);
        self.is_allowed && command.has(Flag::ReadOnly) && !self.writing && is_settled()
    }

    /// Records that all requests so far have been answered.
    pub(super) fn note_replies(&mut self) {
        if std::mem::take(&mut self.writing) {
            self.wrote = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use flin_commands::Command;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connection_reads_from_leaders_until_replicas_have_its_forwarded_writes() {
        let [get, set, flush] = ["get", "set", "flushall"].map(|name| {
            let command = Command::find(name.as_bytes());
            command.expect("the command exists")
        });

        let mut stale_reads = StaleReads::default();
        assert!(!stale_reads.admits(get, Mode::Proxy), "nobody has asked for it");
        stale_reads.is_allowed = true;
        assert!(stale_reads.admits(get, Mode::Proxy));
        assert!(!stale_reads.admits(set, Mode::Redirect));
        assert!(stale_reads.admits(get, Mode::Redirect), "what is written here is applied here");

        for (write, mode) in [(set, Mode::Proxy), (flush, Mode::Redirect)] {
            assert!(!stale_reads.admits(write, mode));
            assert!(!stale_reads.admits(get, mode), "{} is in the same pipeline", write.name);
            stale_reads.note_replies();
            tokio::time::advance(STALENESS_MAX).await;
            assert!(!stale_reads.admits(get, mode), "{} may be missing", write.name);
            tokio::time::advance(std::time::Duration::from_millis(1)).await;
            assert!(stale_reads.admits(get, mode));
        }
    }
}
