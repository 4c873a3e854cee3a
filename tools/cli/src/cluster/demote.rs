//! The `flin cluster demote` command, which stops a cluster from serving clients so that its
//! standby can take over.

use clap::Args;
use flin_proto::admin::SetDemotedRequest;
use flin_proto::admin::backup_client::BackupClient;
use serde::Serialize;

use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, Printable, print};

/// The options for `flin cluster demote`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Serve clients again. Use this only if the standby has not been promoted
    #[arg(long)]
    undo: bool,
}

#[derive(Debug, Serialize)]
struct Demotion {
    demoted: bool,
}

/// Makes all partitions reject clients, or serve them again.
///
/// # Errors
/// Fails on a connection error, or if the cluster rejects the request because it is a standby or is
/// too old.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let mut node = BackupClient::new(connection.channel());
    let demoted = !options.undo;
    connection.answer(node.set_demoted(SetDemotedRequest { demoted }).await)?;
    print(&Demotion { demoted }, format)
}

impl Printable for Demotion {
    fn table(&self) -> String {
        if !self.demoted {
            return "the cluster serves clients\n".into();
        }
        "the cluster rejects clients; keep its archive running, and promote the standby\n".into()
    }
}
