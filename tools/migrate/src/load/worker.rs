//! A worker that sends one connection's pipelines and checks every reply.

use std::sync::mpsc::Receiver;

use flin_rdb::{Key, request};
use flin_resp::Value;

use super::piece::Piece;
use crate::client::{Client, is_key_error, retry, transient_error};
use crate::endpoint::Endpoint;
use crate::error::Result;
use crate::monitor::Monitor;

pub(super) struct Worker<'a> {
    client: Client,
    monitor: &'a Monitor,
    on_omitted: &'a (dyn Fn(&Key) + Sync),
    /// The omitted key whose remaining pieces are dropped.
    omitted: Option<Key>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        target: &Endpoint,
        monitor: &'a Monitor,
        on_omitted: &'a (dyn Fn(&Key) + Sync),
    ) -> Self {
        Self { client: Client::unordered(target), monitor, on_omitted, omitted: None }
    }

    pub(super) fn run(mut self, batches: Receiver<Vec<Piece>>) -> Result {
        for mut pieces in batches {
            pieces.retain(|piece| self.omitted.as_ref() != Some(&piece.key));
            retry(|| self.attempt(&mut pieces)).inspect_err(|_| self.monitor.abort())?;
        }
        Ok(())
    }

    /// Sends the pieces, and leaves only those that must be retried in `pieces`.
    fn attempt(&mut self, pieces: &mut Vec<Piece>) -> Result {
        self.monitor.check_aborted()?;
        let Some(first) = pieces.first() else { return Ok(()) };
        let requests = pieces.iter().flat_map(|piece| &piece.requests);
        let replies = self.client.attempt(first.key.database, requests)?;

        let mut rest = &replies[..];
        let mut result = Ok(());
        let mut needs_retry = Vec::new();
        for piece in pieces.iter() {
            let piece_replies =
                rest.split_off(..piece.requests.len()).expect("each request has a reply");
            let transient = piece_replies.iter().find_map(transient_error);
            needs_retry.push(transient.is_some());
            match (transient, self.rejection(piece, piece_replies)) {
                (Some(reason), _) => result = Err(self.client.endpoint.unavailable(reason)),
                (None, refusal) => self.finish_piece(piece, piece_replies, refusal?)?,
            }
        }

        let mut needs_retry = needs_retry.into_iter();
        pieces.retain(|_| needs_retry.next() == Some(true));
        result
    }

    /// Returns the reason that the key cannot be written, if any.
    fn rejection(&self, piece: &Piece, replies: &[Value]) -> Result<Option<String>> {
        for (request, reply) in piece.requests.iter().zip(replies) {
            match reply {
                Value::Error(reason) if !is_key_error(reason) => {
                    return Err(self.client.endpoint.refused(reason));
                }
                // An earlier attempt already created the group.
                Value::Error(reason) if reason.starts_with("BUSYGROUP") => {}
                Value::Error(reason) if request[0] != "HPEXPIREAT" => {
                    return Ok(Some(reason.to_string()));
                }
                Value::Integer(length)
                    if request[0] == "XLEN" && *length != piece.entries as i64 =>
                {
                    return Ok(Some("the target rejected some of its entries".to_owned()));
                }
                _ => {}
            }
        }
        Ok(piece.rejection.clone())
    }

    fn finish_piece(
        &mut self,
        piece: &Piece,
        replies: &[Value],
        refusal: Option<String>,
    ) -> Result {
        let key = &piece.key;
        let Some(reason) = refusal else {
            self.report_lost_details(piece, replies);
            self.monitor.copied(piece.is_last.into(), piece.bytes);
            return Ok(());
        };

        self.monitor.omit_key(key, &reason);
        (self.on_omitted)(key);
        if !piece.is_last {
            self.omitted = Some(key.clone());
        }
        if !piece.is_first || !replies.iter().all(Value::is_error) {
            // Delete the key, so that a partial value is not mistaken for a complete one.
            self.client.execute(key.database, &[request!["DEL", key.name]])?;
        }
        Ok(())
    }

    fn report_lost_details(&self, piece: &Piece, replies: &[Value]) {
        for (request, reply) in piece.requests.iter().zip(replies) {
            let detail = match (&request[0][..], reply) {
                (b"HPEXPIREAT", Value::Error(_)) => {
                    "only the expiry times of its fields".to_owned()
                }
                (b"XCLAIM", Value::Array(ids)) if ids.is_empty() => format!(
                    "only the pending ids of group \"{}\" whose entries were deleted",
                    request[2].escape_ascii()
                ),
                _ => continue,
            };
            self.monitor.omit_key(&piece.key, &detail);
        }
    }
}
