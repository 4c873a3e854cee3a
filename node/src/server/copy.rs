//! Prevents a node that is a copy of another node from starting. See [`flin_membership::copy`] for
//! the rules.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{COPY_FILE, DataDir};
use flin_membership::copy::{AddressBook, OriginalCluster};
use tracing::error;

use super::blocking::run_blocking;
use super::data::DataError;
use super::readiness::Stage;
use super::{NodeContext, ServerError};
use crate::bootstrap::Bootstrap;
use crate::settings::Settings;

/// How often a copy rereads its bootstrap file and its mark.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Builds the address book, which determines the addresses that this node may connect to.
pub(super) fn address_book(
    directory: &DataDir,
    settings: &Settings,
    bootstrap: &Bootstrap,
) -> Result<AddressBook, DataError> {
    let original = OriginalCluster(directory.original_addresses()?.into_iter().collect());
    Ok(AddressBook::new(original, settings.join_address.as_deref(), &bootstrap.genesis))
}

/// Returns the reason why this node must stay out of Raft, if it is known to be a copy.
///
/// `recorded` is the node's address in the cluster state stored on its disk.
pub(super) fn fence(
    book: &AddressBook,
    recorded: Option<&str>,
    context: &NodeContext,
) -> Option<String> {
    let NodeContext { settings, bootstrap, .. } = context;
    let listed = bootstrap.own_genesis_member().map(|member| member.peer_address.as_str());
    let own = settings.advertised_peer_address.as_deref().or(listed);

    // A copy that has become independent has already recorded its new address.
    let is_independent = recorded.is_some_and(|address| !book.is_foreign(address));
    let lacks_consent = !is_independent && book.lacks_consent(&settings.node_name, own);
    let original = book.fenced_by(recorded).or(recorded.filter(|_| lacks_consent));
    if original.is_none() && !lacks_consent {
        return None;
    }

    let place = original.map(|address| format!(" at {address}")).unwrap_or_default();
    let mut reason = format!(
        "this node is a copy from the cluster{place}, and will not join it. To make the copy \
         independent, list only its own nodes in the bootstrap file"
    );
    if book.has_seen_original() {
        let mark = settings.data_dir.join(COPY_FILE);
        reason += &format!(
            ". To take the place of the original node, stop that node and delete {}",
            mark.display()
        );
    }
    Some(reason)
}

/// Records that this node's original is running, so that this node stays out of Raft after a
/// restart.
pub(super) async fn mark(directory: Arc<DataDir>, original: OriginalCluster) -> ServerError {
    let save = move || {
        let addresses: Vec<_> = original.0.iter().map(String::as_str).collect();
        Ok(directory.mark_as_copy(&addresses)?)
    };
    run_blocking(save).await.err().unwrap_or(ServerError::Restarting)
}

/// Waits until an administrator changes the bootstrap file or removes the mark.
pub(super) async fn await_release(
    reason: String,
    directory: Arc<DataDir>,
    book: &AddressBook,
    context: &NodeContext,
) -> ServerError {
    error!("{reason}");
    context.readiness.set_stage(Stage::Copy(reason));

    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let directory = directory.clone();
        let settings = context.settings.clone();
        let read = move || {
            let bootstrap = Bootstrap::read(&settings.bootstrap_file, &settings.node_name).ok()?;
            address_book(&directory, &settings, &bootstrap).ok()
        };

        let current = tokio::task::spawn_blocking(read).await.ok().flatten();
        if current.is_some_and(|current| current != *book) {
            return ServerError::Restarting;
        }
    }
}
