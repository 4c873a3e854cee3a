//! The [links](super::link) for Raft messages, which the Raft thread reads and writes directly. A
//! follower can then read, sync and acknowledge on a single thread.
//!
//! Reports are still sent through the call, because they must arrive even while the Raft thread is
//! waiting for its disk.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Poll, Waker};

use flin_proto::peer::RaftBatch;
use flin_replica::Message;
use flin_storage::mutex::lock;
use flin_tls::Stream;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::JoinSet;

use super::frames::{FrameReader, FrameWriter};
use super::inbox::{Inbox, batches};
use super::link::ExpectedLinks;

/// The sending end of the link to one peer.
#[derive(Default)]
pub(super) struct LinkSender(Mutex<Option<Connection>>);

struct Connection {
    writer: FrameWriter<Stream>,
    /// The waker of the task that writes the unsent data later.
    waker: Waker,
}

impl LinkSender {
    /// Sends `messages` without blocking. Returns false if they were dropped because more than
    /// `bytes_max` bytes are already waiting.
    ///
    /// # Errors
    /// Returns the messages if there is no link.
    pub(super) fn post(
        &self,
        messages: Vec<Message>,
        bytes_max: usize,
    ) -> Result<bool, Vec<Message>> {
        let mut connection = lock(&self.0);
        let Some(Connection { writer, waker }) = &mut *connection else { return Err(messages) };
        if writer.unsent_bytes() > bytes_max {
            return Ok(false);
        }

        writer.send(batches(messages), waker);
        Ok(true)
    }

    /// Accepts messages for `stream` until the stream breaks or the future is dropped.
    pub(super) async fn run(&self, stream: Stream) -> io::Error {
        struct Close<'a>(&'a LinkSender);
        impl Drop for Close<'_> {
            fn drop(&mut self) {
                lock(&self.0.0).take();
            }
        }
        let _close = Close(self);

        let mut stream = Some(stream);
        poll_fn(|context| {
            let mut connection = lock(&self.0);
            if let Some(stream) = stream.take() {
                let waker = context.waker().clone();
                *connection = Some(Connection { writer: FrameWriter::new(stream), waker });
            }
            let Some(Connection { writer, .. }) = &mut *connection else {
                return Poll::Ready(ErrorKind::NotConnected.into());
            };

            if let Poll::Ready(Err(error)) = writer.poll_flush(context) {
                return Poll::Ready(error);
            }

            // The receiver sends nothing after the handshake, so a completed read means that the
            // link is closed.
            let read = Pin::new(&mut writer.socket).poll_read(context, &mut ReadBuf::new(&mut [0]));
            read.map(|end| end.err().unwrap_or(ErrorKind::UnexpectedEof.into()))
        })
        .await
    }
}

/// Passes the messages from a call's links to `inbox`. Must run on the Raft thread's runtime.
pub(super) async fn receive(mut links: ExpectedLinks, inbox: Inbox) {
    // The caller only opens another link after it has given up on the previous one.
    let mut reading = JoinSet::new();
    while let Some(socket) = links.next().await {
        reading.shutdown().await;

        let inbox = inbox.clone();
        reading.spawn(async move {
            let mut reader = FrameReader::new(socket);
            while let Ok(batch) = reader.next::<RaftBatch>().await {
                inbox.take(batch.messages);
            }
        });
    }
}
