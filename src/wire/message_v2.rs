//! The message types since wire version 2. They have their own enum because
//! [`Message`](super::Message) is public and exhaustive.

use std::net::SocketAddr;

use super::coordinate::CoordinateExchange;
use super::event::{EventAcks, EventAges, EventSamples, Events};
use super::packing::PART_BYTES_MAX;
use super::query::{QueryRequest, QueryStatus};
use super::{
    Carrier, Checkpoint, ClusterTag, DecodeError, List, Target, codec, put_head, split_frame,
};
use crate::member::NodeId;

const QUERY_REQUEST: u8 = 56;
const QUERY_STATUS: u8 = 57;
const COORDINATE: u8 = 58;
const EVENT_AGES: u8 = 59;
const AGED_EVENTS: u8 = 60;
const SAMPLED_ACKS: u8 = 61;
const METADATA_PART: u8 = 62;
const CHECKPOINT: u8 = 54;
const CHECKPOINT_REACHED: u8 = 55;
const RETURNED: u8 = 53;

/// A message that a version 1 peer would drop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MessageV2 {
    QueryRequest(QueryRequest),
    QueryStatus(QueryStatus),
    Coordinate(CoordinateExchange),
    /// The first frame of the reply to a fetch.
    EventAges(EventAges),
    /// An origin's broadcast or retry.
    AgedEvents((EventAges, Events)),
    /// Acks for their origin, with a sample of the last event that they cover.
    SampledAcks((EventSamples, EventAcks)),
    /// A part of the whole content, before the reply to a pull that holds an excerpt.
    MetadataPart(List<u8, PART_BYTES_MAX>),
    Checkpoint(Checkpoint),
    /// The reply of this process, which has reached the checkpoint. Others do not reply.
    CheckpointReached(Target),
    /// The id and address of a node that has started again, for the peers that left together with it.
    Returned((NodeId, SocketAddr)),
}

impl MessageV2 {
    /// Encodes the message as a frame.
    pub fn encode(&self, cluster: ClusterTag) -> Vec<u8> {
        match self {
            Self::QueryRequest(body) => frame(cluster, QUERY_REQUEST, body),
            Self::QueryStatus(body) => frame(cluster, QUERY_STATUS, body),
            Self::Coordinate(body) => frame(cluster, COORDINATE, body),
            Self::EventAges(body) => frame(cluster, EVENT_AGES, body),
            Self::AgedEvents(body) => frame(cluster, AGED_EVENTS, body),
            Self::SampledAcks(body) => frame(cluster, SAMPLED_ACKS, body),
            Self::MetadataPart(body) => frame(cluster, METADATA_PART, body),
            Self::Checkpoint(body) => frame(cluster, CHECKPOINT, body),
            Self::CheckpointReached(body) => frame(cluster, CHECKPOINT_REACHED, body),
            Self::Returned(body) => frame(cluster, RETURNED, body),
        }
    }

    /// Decodes a frame.
    pub fn decode(
        cluster: ClusterTag,
        frame: &[u8],
        carrier: Carrier,
    ) -> Result<Self, DecodeError> {
        match split_frame(cluster, frame)? {
            (QUERY_REQUEST, body) => codec::decode(body, carrier).map(Self::QueryRequest),
            (QUERY_STATUS, body) => codec::decode(body, carrier).map(Self::QueryStatus),
            (COORDINATE, body) => codec::decode(body, carrier).map(Self::Coordinate),
            (EVENT_AGES, body) => codec::decode(body, carrier).map(Self::EventAges),
            (AGED_EVENTS, body) => codec::decode(body, carrier).map(Self::AgedEvents),
            (SAMPLED_ACKS, body) => codec::decode(body, carrier).map(Self::SampledAcks),
            (METADATA_PART, body) => codec::decode(body, carrier).map(Self::MetadataPart),
            (CHECKPOINT, body) => codec::decode(body, carrier).map(Self::Checkpoint),
            (CHECKPOINT_REACHED, body) => codec::decode(body, carrier).map(Self::CheckpointReached),
            (RETURNED, body) => codec::decode(body, carrier).map(Self::Returned),
            _ => Err(DecodeError::UnknownType),
        }
    }
}

fn frame(cluster: ClusterTag, kind: u8, body: &impl bincode::Encode) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_head(cluster, kind, &mut bytes);
    codec::encode_into(body, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{EventName, Generation, NameHash};
    use crate::wire::{self, PackedCoordinate, QueryBody, QueryHeader, QueryState, Target};

    const TARGET: Target = Target {
        member: NameHash::from_wire([1; 8]),
        generation: Generation(2),
    };
    const HEADER: QueryHeader = QueryHeader {
        origin: TARGET,
        id: 3,
        recipient: Target {
            member: NameHash::from_wire([4; 8]),
            generation: Generation(5),
        },
    };
    const HEADER_BYTES: &[u8] = &[1, 1, 1, 1, 1, 1, 1, 1, 2, 3, 4, 4, 4, 4, 4, 4, 4, 4, 5];

    fn assert_layout(message: MessageV2, parts: &[&[u8]]) {
        let (cluster, carrier) = (ClusterTag::of("test"), Carrier::Datagram);
        let frame = message.encode(cluster);
        assert_eq!(frame[wire::HEADER_BYTES - 1..], parts.concat());
        assert_eq!(MessageV2::decode(cluster, &frame, carrier), Ok(message));
        for end in 0..=frame.len() {
            let is_valid = wire::validate(cluster, &frame[..end], carrier).is_ok();
            assert_eq!(is_valid, end == frame.len());
        }
    }

    #[test]
    fn query_messages_have_a_fixed_layout() {
        let body = QueryBody {
            name: EventName::new("q").unwrap(),
            payload: vec![7].into(),
        };
        let request = QueryRequest {
            header: HEADER,
            remaining_ms: 6,
            may_push: false,
            body: Some(body),
        };
        assert_layout(
            MessageV2::QueryRequest(request),
            &[&[56], HEADER_BYTES, &[6, 0, 1, 1, b'q', 1, 7]],
        );
        for (state, bytes) in [
            (QueryState::Running, &[0][..]),
            (QueryState::Truncated, &[1]),
            (QueryState::NoHandler, &[2]),
            (QueryState::failed("x"), &[3, 1, b'x']),
            (QueryState::Response(vec![9].into()), &[4, 1, 9]),
            (QueryState::Evicted, &[5]),
        ] {
            let status = QueryStatus {
                header: HEADER,
                state,
            };
            assert_layout(
                MessageV2::QueryStatus(status),
                &[&[57], HEADER_BYTES, bytes],
            );
        }
    }

    #[test]
    fn a_coordinate_exchange_has_a_fixed_layout() {
        let exchange = CoordinateExchange {
            sender: TARGET.member,
            coordinate: PackedCoordinate([7; 12]),
            is_request: true,
        };
        assert_layout(
            MessageV2::Coordinate(exchange),
            &[&[58], &[1; 8], &[7; 12], &[1]],
        );
    }
}
