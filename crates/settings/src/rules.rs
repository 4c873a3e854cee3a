//! Rules that span several settings. They reject values that are valid individually but not in
//! combination.

use core::net::SocketAddr;

use crate::Settings;

/// The minimum number of segments that must fit in the log budget. A minimum is needed because the
/// log is truncated in whole segments.
pub(crate) const LOG_SEGMENTS_MIN: u64 = 4;

impl Settings {
    /// Checks the rules that span several settings.
    ///
    /// # Errors
    /// Describes the first rule that is violated, including the names and values of the settings
    /// involved.
    pub fn check(&self) -> Result<(), String> {
        let Settings { heartbeat_ticks, election_ticks, .. } = self;
        if heartbeat_ticks >= election_ticks {
            return Err(format!(
                "heartbeat_ticks = {heartbeat_ticks} must be less than election_ticks = \
                 {election_ticks}: a follower would start an election between two heartbeats"
            ));
        }

        let Settings { log_segment_bytes, log_budget_bytes, .. } = self;
        if *log_budget_bytes < LOG_SEGMENTS_MIN * log_segment_bytes {
            return Err(format!(
                "log_budget_bytes = {log_budget_bytes} must be at least four times \
                 log_segment_bytes = {log_segment_bytes}: the log is truncated one segment at a \
                 time"
            ));
        }

        self.check_ports()
    }

    fn check_ports(&self) -> Result<(), String> {
        let addresses = [
            ("resp_address", self.resp_address),
            ("grpc_address", self.grpc_address),
            ("http_address", self.http_address),
            ("peer_address", self.peer_address),
            ("cluster_resp_address", self.cluster_resp_address),
        ];

        for (i, (key, address)) in addresses.iter().enumerate() {
            if let Some((other, taken)) =
                addresses[..i].iter().find(|(_, taken)| overlap(taken, address))
            {
                return Err(format!(
                    "{key} = {address} and {other} = {taken} use the same port: give each its own"
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether listening on both addresses would conflict. Port 0 means any free port, so it
/// never conflicts.
fn overlap(a: &SocketAddr, b: &SocketAddr) -> bool {
    let same_ip = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    a.port() != 0 && a.port() == b.port() && same_ip
}
