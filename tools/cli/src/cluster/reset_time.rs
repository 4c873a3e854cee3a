//! The `flin cluster reset-time` command, which resets the partitions' time after clocks ran ahead.

use flin_proto::admin::{ResetTimeRequest, ResetTimeResponse};

use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, Printable, print};
use crate::units::{pluralize, seconds};

/// Resets the time of every partition that is ahead to its leader's clock.
///
/// # Errors
/// Fails if the nodes reject the request, or on a connection error.
pub(crate) async fn run(connection: &Connection, format: Format) -> Result<()> {
    let request = ResetTimeRequest { cluster_id: connection.cluster().await?.cluster_id };
    print(&connection.answer(connection.admin().reset_time(request).await)?, format)
}

impl Printable for ResetTimeResponse {
    fn table(&self) -> String {
        if self.partitions == 0 {
            return "nothing to reset: no partition's time is ahead\n".to_owned();
        }
        format!(
            "the time of {} was set back; it was up to {} ahead\ntimes to live and leases that \
             were set in the meantime still expire late\n",
            pluralize(u64::from(self.partitions), "partition"),
            seconds(self.ahead_ms / 1_000)
        )
    }
}
