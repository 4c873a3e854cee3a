//! A connection's side of CLIENT PAUSE.

use std::io;

use bytes::Bytes;
use flin_commands::{Command, Flag};

use super::{Connection, pubsub};
use crate::api::resp::client::closed;
use crate::api::resp::pause::is_write;

impl Connection<'_> {
    /// Returns whether `request` has to wait. A client can always log in and end the pause.
    #[cold]
    pub(super) fn is_delayed_by_pause(&self, command: &Command, request: &[Bytes]) -> bool {
        let ends_pause =
            command.innermost(request).is_some_and(|subcommand| subcommand.name == "unpause");
        self.session.login.is_some()
            && !command.has(Flag::NoAuth)
            && !ends_pause
            && self.port.options.stats.pause.deadline(self.is_write_request(request)).is_some()
    }

    /// Waits until the next request may run. Returns false if the connection closes first.
    pub(super) async fn wait_out_pause(&mut self) -> io::Result<bool> {
        let writes =
            self.postponed.first().is_some_and(|request| self.is_write_request(&request.arguments));
        loop {
            tokio::select! {
                biased;
                _ = self.session.info.close.run_until_cancelled(closed(self.stream.tcp())) => {
                    return Ok(false);
                }
                () = self.port.options.stats.pause.ended(writes) => return Ok(true),
                () = pubsub::messages(&self.session) => {}
            }
            self.send_messages().await?;
        }
    }

    fn is_write_request(&self, request: &[Bytes]) -> bool {
        let queued = self.session.transaction.requests();
        is_write(request)
            || (request[0].eq_ignore_ascii_case(b"exec")
                && queued.iter().any(|queued_request| is_write(queued_request)))
    }
}
