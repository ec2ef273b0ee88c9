//! Serves Produce requests in the buffer in which they arrived, without a copy.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use kalda_net::Stream;
use kalda_protocol::ApiKey;

use super::frames::{Frames, InPlaceService};
use super::response::Outbox;
use super::turn::Turn;
use super::{Connection, EncodedResponse, Ended, PENDING_MAX, Peer};
use crate::requests::broker::Broker;
use crate::requests::dispatch::{self, InPlace, LaterResponse};

impl Connection {
    /// Reads once, and serves in place what it can. Returns `None` if there was no data after all.
    /// The caller must then also wait for pending responses.
    pub(super) fn read(&mut self) -> Result<Option<usize>, Ended> {
        let (frames, stream, mut serving) = self.in_place();
        frames.fill(stream, &mut serving)
    }

    /// Serves in place what it can of the requests that the last turn has left.
    pub(super) fn resume_in_place(&mut self) -> Result<(), Ended> {
        let (frames, stream, mut serving) = self.in_place();
        frames.serve_carried(stream, &mut serving)
    }

    fn in_place(&mut self) -> (&mut Frames, &Stream, ServingInPlace<'_>) {
        let Self { broker, stream, peer, frames, outbox, pending, served_api, turn } = self;
        (frames, stream, ServingInPlace { broker, peer, outbox, pending, served_api, turn })
    }
}

/// The parts of a connection that serve requests in place, while the received bytes are only
/// borrowed.
struct ServingInPlace<'a> {
    broker: &'a Broker,
    peer: &'a Peer,
    outbox: &'a mut Outbox,
    pending: &'a mut VecDeque<LaterResponse>,
    served_api: &'a mut i16,
    turn: &'a mut Turn,
}

impl InPlaceService for ServingInPlace<'_> {
    type Error = Ended;

    fn serve(&mut self, frame: &[u8], responses: &mut BytesMut) -> Result<bool, Ended> {
        let is_full = self.pending.len() >= PENDING_MAX;
        let follows_others =
            !self.pending.is_empty() && *self.served_api != ApiKey::Produce.value();
        if is_full || follows_others || self.peer.is_closing() || self.peer.is_muted() {
            return Ok(false);
        }
        if !self.turn.admits(&*self.broker.node.clock) {
            return Ok(false);
        }
        let begun = responses.len();
        match dispatch::serve_in_place(self.broker, self.peer, frame, responses)? {
            None => return Ok(false),
            Some(InPlace::Silent) => {}
            Some(InPlace::Written) if self.pending.is_empty() => {}
            Some(InPlace::Written) => {
                let response =
                    EncodedResponse::from_sealed(Bytes::copy_from_slice(&responses[begun..]));
                responses.truncate(begun);
                self.pending.push_back(Box::pin(async { Ok(Some(response)) }));
            }
            Some(InPlace::Later(response)) => self.pending.push_back(response),
        }
        *self.served_api = ApiKey::Produce.value();
        Ok(true)
    }

    fn send(&mut self, responses: &[u8], stream: &Stream) -> Result<(), Ended> {
        Ok(self.outbox.send(stream, responses)?)
    }
}
