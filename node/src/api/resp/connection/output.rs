//! Writes to a client that may be slow to read.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Buf, BytesMut};
use flin_dispatch::client_memory::progress_timeout;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep};

use super::{Connection, FLUSH_THRESHOLD_BYTES};

impl Connection<'_> {
    /// Sends the encoded output. The kernel almost always accepts all of it immediately.
    pub(super) async fn send(&mut self) -> io::Result<usize> {
        let half = self.port.options.memory.bytes_max() / 2;
        self.send_reading_ahead(if self.session.admits(&[]) { half } else { 0 }).await
    }

    /// Sends the encoded output while reading up to `input_bytes_max` of input. This is needed
    /// because some clients only start reading after they have written a whole pipeline.
    pub(super) async fn send_reading_ahead(&mut self, input_bytes_max: u64) -> io::Result<usize> {
        let sent = self.output.len();
        if sent == 0 {
            return Ok(0);
        }

        // Try a non-blocking write first. If it is incomplete or fails, the slow path below handles
        // that.
        if let Ok(taken) = self.stream.try_write(&self.output) {
            self.output.advance(taken);
        }
        if self.has_unsent() {
            self.send_with_timeout(input_bytes_max).await?;
        }

        if sent.max(self.output.capacity()) > FLUSH_THRESHOLD_BYTES * 2 {
            self.output = BytesMut::new();
        }
        self.port.options.stats.output_bytes.inc_by(sent as u64);
        self.session.info.output_bytes.add(sent as u64);
        Ok(sent)
    }

    fn has_unsent(&self) -> bool {
        self.output.has_remaining() || self.stream.has_unsent()
    }

    /// Sends the rest of the encoded output. Gives up if the client accepts no data for too long.
    async fn send_with_timeout(&mut self, input_bytes_max: u64) -> io::Result<()> {
        let mut progress_timeout = progress_timeout(self.port.options.stall);
        progress_timeout.sent(self.output.len() as u64);
        let mut reads_ahead = true;

        while self.has_unsent() {
            self.session.info.unsent_bytes.store(self.output.len(), Relaxed);
            let began = Instant::now();
            let input_bytes = self.reservation.bytes().max(self.input.len() as u64);
            reads_ahead = reads_ahead
                && input_bytes < input_bytes_max
                && self.reservation.try_resize(input_bytes).is_ok();

            let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
            tokio::select! {
                biased;
                written = write_some(&mut writer, &mut self.output) => {
                    progress_timeout.acknowledged(written? as u64);
                }
                () = sleep(progress_timeout.left()) => {
                    return Err(self.record_slow_client("it is not reading its replies"));
                }
                received = reader.read_buf(&mut self.input), if reads_ahead => match received? {
                    0 => reads_ahead = false,
                    received => self.count_input(received),
                },
            }
            progress_timeout.waited(began.elapsed());
        }

        self.session.info.unsent_bytes.store(0, Relaxed);
        Ok(())
    }
}

/// Writes part of `output` and returns the number of bytes written. Once `output` is empty, flushes
/// the data that TLS has buffered.
async fn write_some(
    writer: &mut (impl AsyncWrite + Unpin),
    output: &mut BytesMut,
) -> io::Result<usize> {
    if output.is_empty() {
        return writer.flush().await.map(|()| 0);
    }
    match writer.write_buf(output).await? {
        0 => Err(io::ErrorKind::WriteZero.into()),
        written => Ok(written),
    }
}
