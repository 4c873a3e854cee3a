//! The `flin cluster demote` command, which stops a cluster from serving clients so that its
//! standby can take over.

use clap::Args;
use flin_backup::{
    ClusterId, GrpcCluster, cancel_reservation, check_successor, force_resume, name_successor,
};
use flin_proto::admin::SetDemotedRequest;
use flin_proto::admin::backup_client::BackupClient;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, Printable, print};

/// The options for `flin cluster demote`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Serve clients again. This fails once the cluster has handed over to a standby. It also
    /// reopens a new standby that has not found a backup yet
    #[arg(long)]
    undo: bool,
    /// With --undo: serve clients even though the cluster has handed over. Delete the standby
    /// first, or both clusters may accept writes
    #[arg(long, requires = "undo")]
    force: bool,
    /// Hand over to the standby with this cluster id, without waiting for its request. Use this if
    /// the standby cannot write to the store
    #[arg(long, value_name = "ID", conflicts_with = "undo")]
    to: Option<ClusterId>,
}

#[derive(Debug, Serialize)]
struct Demotion {
    demoted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    successor: Option<ClusterId>,
}

/// Makes all partitions reject clients, or serve them again.
///
/// # Errors
/// Fails on a connection error, or if the cluster rejects the request because it is a standby, has
/// handed over to a standby, or is too old.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let cluster = GrpcCluster::new(connection.channel(), Handle::current());
    let demoted = !options.undo;
    if let Some(standby) = options.to {
        block_in_place(|| check_successor(&cluster, standby))?;
    }

    if options.undo {
        block_in_place(|| cancel_reservation(&cluster))?;
    }
    if options.force {
        block_in_place(|| force_resume(&cluster))?;
    } else {
        let mut node = BackupClient::new(connection.channel());
        connection.answer(node.set_demoted(SetDemotedRequest { demoted }).await)?;
    }

    if let Some(standby) = options.to {
        block_in_place(|| name_successor(&cluster, standby))?;
    }
    print(&Demotion { demoted, successor: options.to }, format)
}

impl Printable for Demotion {
    fn table(&self) -> String {
        let state = match (self.demoted, self.successor) {
            (false, _) => return "the cluster serves clients\n".into(),
            (true, None) => "rejects clients".into(),
            (true, Some(successor)) => format!("has handed over to cluster {successor}"),
        };
        format!("the cluster {state}; keep its archive running, and promote the standby\n")
    }
}
