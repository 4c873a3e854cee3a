//! Reads from a client into a buffer that stays small unless the client sends a lot of data.

use std::io;

use bytes::BytesMut;
use flin_dispatch::client_memory::{Line, progress_timeout};
use flin_resp::RequestDecoder;
use futures::FutureExt as _;
use rustix::io::ioctl_fionread;
use tokio::io::AsyncReadExt;

use super::Connection;
use crate::api::listener::Socket;
use crate::api::resp::INPUT_BYTES_MIN;

/// The maximum amount of input that is read from the socket for one round of pipelines.
const BACKLOG_BYTES_MAX: u64 = 1 << 20;

/// Waits for input.
pub(super) async fn receive(
    stream: &mut Socket,
    input: &mut BytesMut,
    decoder: &RequestDecoder,
) -> io::Result<usize> {
    if input.capacity() - input.len() < INPUT_BYTES_MIN / 4 {
        let lacking = decoder.missing_bytes(input.len());
        input.reserve(lacking.max(INPUT_BYTES_MIN));
    }
    stream.read_buf(input).await
}

impl Connection<'_> {
    /// Reads any further input that has already arrived, if the last read filled the buffer.
    /// Without this, a long pipeline of writes would wait for a disk sync after each small buffer.
    pub(super) fn receive_backlog(&mut self) {
        if self.input.len() < self.input.capacity() || !self.session.admits(&[]) {
            return;
        }

        let room = BACKLOG_BYTES_MAX.saturating_sub(self.input.len() as u64);
        let bytes = ioctl_fionread(self.stream.tcp()).unwrap_or(0).min(room);
        if bytes == 0 {
            return;
        }

        if self.backlog.as_ref().is_none_or(|backlog| backlog.bytes() < bytes) {
            let Some(backlog) = self.port.options.memory.reserve_spare(bytes) else { return };
            self.backlog = Some(backlog);
        }

        self.input.reserve(bytes as usize);
        // Errors can be ignored, because the next read will find the connection closed.
        if let Some(Ok(received)) = self.stream.read_buf(&mut self.input).now_or_never() {
            self.count_input(received);
        }
    }

    pub(super) fn count_input(&self, bytes: usize) {
        self.port.options.stats.input_bytes.inc_by(bytes as u64);
        self.session.info.input_bytes.add(bytes as u64);
    }

    /// Frees a large input buffer, unless it still holds part of an incomplete request.
    pub(super) fn release_input(&mut self) {
        if !self.input.is_empty() || self.decoder.request_bytes() > 0 {
            return;
        }
        self.backlog = None;
        // `capacity` only covers the space after the last request, so use `try_reclaim` to detect a
        // large allocation.
        if self.input.try_reclaim(INPUT_BYTES_MIN + 1) {
            self.input = BytesMut::new();
        }
    }

    /// Reserves memory for the request that is being received and for the queued transaction, and
    /// waits if none is free. If that fails, replies that the request was not executed and skips
    /// the rest of it. Returns whether the request was accepted.
    pub(super) async fn reserve_request_memory(&mut self) -> io::Result<bool> {
        let request_bytes = self.decoder.request_bytes().max(self.input.len()) as u64;
        if !self.has_large_request {
            self.progress_timeout = progress_timeout(self.port.options.stall);
        }
        self.has_large_request = request_bytes > INPUT_BYTES_MIN as u64;

        let bytes = request_bytes + self.session.transaction.queued_bytes();
        let is_accepted = self.reservation.resize_if_free(bytes)
            || Box::pin(self.wait_for_request_memory(bytes)).await?;

        // Other clients wait for the turn, so an idle `MULTI` block must not keep it.
        self.has_large_request |= self.reservation.has_turn();
        Ok(is_accepted)
    }

    async fn wait_for_request_memory(&mut self, bytes: u64) -> io::Result<bool> {
        // A stalled client loses its memory within half of this time.
        let limit = 2 * self.port.options.stall;
        let lacking = bytes - self.reservation.bytes();
        let clock = &**self.port.services.clock();
        let grown = self.reservation.grow_in_turn(Line::Requests, lacking, clock, limit);
        let exhausted = match self.session.info.close.run_until_cancelled(grown).await {
            None => return Err(io::ErrorKind::ConnectionAborted.into()),
            Some(Ok(())) => return Ok(true),
            Some(Err(exhausted)) => flin_dispatch::errors::exhausted(exhausted),
        };

        self.reservation.resize(0);
        self.has_large_request = false;
        if !self.decoder.skip() {
            self.session.transaction.abort_with(exhausted);
            return Ok(true);
        }

        // EXEC must not commit the other requests of a transaction without this one.
        self.session.transaction.abort();
        // Discard the part that has already arrived. Any error in the data after it will recur with
        // the next input.
        let _ = self.decoder.decode(&mut self.input);
        exhausted.encode(self.session.protocol, &mut self.output);
        self.send_reading_ahead(0).await?;
        Ok(false)
    }
}
