//! Runs a pipeline and encodes its replies.

use std::{io, mem};

use flin_commands::errors;
use flin_dispatch::pipeline::{Pipeline, PipelineReply};
use flin_resp::Value;
use tokio::time::Instant;

use super::{Connection, FLUSH_THRESHOLD_BYTES, PIPELINE_REQUESTS_MAX, dispatch};
use crate::api::auth::Login;
use crate::api::resp::INPUT_BYTES_MIN;
use crate::api::resp::client::ConnectedClient;
use crate::api::resp::clients::Blocking;
use crate::api::resp::stats::Latency;

/// If a pipeline's replies exceed this size, the number of reads per pipeline is halved.
const REPLIES_BYTES_TARGET: usize = 1 << 20;

impl Connection<'_> {
    /// Runs a pipeline and encodes its replies. The output is flushed whenever the buffer fills up,
    /// and the caller sends the remainder.
    pub(super) async fn answer(
        &mut self,
        pipeline: &mut Pipeline,
        began: Instant,
    ) -> io::Result<()> {
        self.begin_pipeline(pipeline).await;
        let reads = pipeline.reads();
        let requests = pipeline.len();
        self.last_pipeline_len = requests;

        // These replies are only complete once the whole pipeline has run.
        pipeline.may_pause =
            !self.may_block && self.publications.is_empty() && !self.has_changed_subscriptions;

        // The reservation is held until the last reply is sent.
        let reservation = self.port.options.memory.reservation_above(INPUT_BYTES_MIN as u64);
        let mut first = 0;
        let mut sent = 0;
        let replies = loop {
            let client = &ConnectedClient {
                port: self.port,
                stream: self.stream.tcp(),
                session: &self.session,
                known_shard_generation: self.known_shard.seen,
            };
            let replies = pipeline.run(&reservation, client).await;
            if !pipeline.is_paused() {
                break replies;
            }

            let latency = Latency::new(began.elapsed());
            for reply in replies {
                self.encode_reply(first, reply, latency);
                first += 1;
            }
            sent += Box::pin(self.send()).await?;
            reservation.resize(0);

            // The remaining requests are already authorized, and a slow reader can delay them.
            let is_killed =
                self.session.info.close.is_cancelled() && !self.port.shutdown.is_cancelled();
            if is_killed || self.session.login.as_ref().is_some_and(Login::has_changed) {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
        };
        self.postponed.put_back_declined(pipeline);

        let may_block = mem::take(&mut self.may_block);
        let is_unblocked =
            may_block && self.session.info.blocking.send_replace(Blocking::No) == Blocking::Failed;
        let blocking_request = mem::take(&mut self.session.blocking_request);
        if let Some(failure) = pipeline.failure() {
            self.publications.retain(|(index, _)| *index < failure);
        }
        let mut receivers = self.publish().await.into_iter().peekable();
        self.session.stale_reads.note_replies();

        let latency = Latency::new(began.elapsed());
        for (index, mut reply) in (first..).zip(replies) {
            let after_exec =
                if index + 1 == requests { mem::take(&mut self.after_exec) } else { Vec::new() };
            if let Some(value) = reply.value() {
                if let Some((_, count)) = receivers.next_if(|(published, _)| *published == index) {
                    *value = Value::Integer(count.cast_signed());
                }
                if may_block && index == 0 {
                    self.session.finish_blocking(&blocking_request, value);
                }
                if is_unblocked && index == 0 && matches!(value, Value::Null | Value::NullArray) {
                    *value = errors::static_error("UNBLOCKED client unblocked via CLIENT UNBLOCK");
                }
                if !after_exec.is_empty() {
                    Box::pin(dispatch::finish_exec(after_exec, value, &reservation)).await;
                }
            }

            self.encode_reply(index, reply, latency);
            if self.output.len() >= FLUSH_THRESHOLD_BYTES {
                sent += self.send().await?;
            }
        }
        self.muted.clear();
        self.end_pipeline(pipeline).await;

        // Adapt the next pipeline's read limit to the size of these replies.
        if sent + self.output.len() > REPLIES_BYTES_TARGET {
            self.reads_max = (reads / 2).max(1);
        } else if reads >= self.reads_max {
            self.reads_max = (self.reads_max * 2).min(PIPELINE_REQUESTS_MAX);
        }
        Ok(())
    }

    /// Counts the reply to the pipeline's request at `index`, and appends it to the output.
    fn encode_reply(&mut self, index: usize, mut reply: PipelineReply, latency: Latency) {
        let stats = &self.port.options.stats;
        let is_error = reply.error().inspect(|text| stats.record_error_reply(text)).is_some();
        if let Some(position) = reply.command {
            stats.called(position, is_error, latency);
            self.session.info.commands.add(1);
        }

        let is_muted = self.muted.binary_search(&index).is_ok();
        if !is_muted || matches!(reply.value(), Some(Value::Push(_))) {
            reply.encode(&mut self.output);
        }
        self.session.transaction.watch(reply.watched);
    }
}
