//! Compares the hand-written codec for Produce with the derived one, in every version.

use std::io::IoSlice;
use std::ops::RangeInclusive;

use bytes::{Buf as _, Bytes, BytesMut};
use kalda_protocol::messages::produce::{
    LeaderIdAndEpoch, PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use kalda_protocol::produce::{ProduceView, ProduceWriter, encode_request};
use kalda_protocol::testing::sample;
use kalda_protocol::{ApiKey, ErrorCode, Message as _, Pieces, RequestHeader};

const SEEDS: u64 = 200;

/// The versions with record batches.
fn versions() -> RangeInclusive<i16> {
    3..=*ProduceRequest::VERSIONS.end()
}

fn owned(view: &ProduceView<'_>) -> ProduceRequest {
    let topics = view.topics().map(|topic| TopicProduceData {
        name: topic.name.to_owned(),
        topic_id: topic.id,
        partition_data: topic
            .partitions()
            .map(|partition| PartitionProduceData {
                index: partition.index,
                records: partition.records.map(Bytes::copy_from_slice),
            })
            .collect(),
    });
    ProduceRequest {
        transactional_id: view.transactional_id.map(str::to_owned),
        acks: view.acks,
        timeout_ms: view.timeout_ms,
        topic_data: topics.collect(),
    }
}

#[test]
fn the_view_matches_the_derived_codec() {
    for version in versions() {
        for seed in 0..SEEDS {
            let request: ProduceRequest = sample(seed, version).unwrap();
            let header = RequestHeader {
                api_key: ApiKey::Produce,
                api_version: version,
                correlation_id: 3,
                client_id: (seed % 2 == 0).then_some("client"),
            };
            let mut frame = BytesMut::new();
            header.encode(&mut frame).unwrap();
            request.encode(&mut frame, version).unwrap();
            let (read, body) = RequestHeader::decode(&frame).unwrap();
            assert_eq!(read, header);
            let view = ProduceView::read(body, version).unwrap();
            assert_eq!(owned(&view), request, "v{version}");
            assert_eq!(view.topic_count(), request.topic_data.len());
            for length in 0..body.len() {
                let cut = ProduceView::read(&body[..length], version);
                assert!(cut.is_err(), "v{version}: {length} of {} bytes", body.len());
            }
        }
    }
    assert!(ProduceView::read(&[0; 64], 2).is_err());
}

/// Both codecs must agree on any input.
#[test]
fn both_codecs_agree_on_corrupted_bytes() {
    for version in versions() {
        for seed in 0..SEEDS {
            let request: ProduceRequest = sample(seed, version).unwrap();
            let mut body = BytesMut::new();
            request.encode(&mut body, version).unwrap();
            for at in (0..body.len()).step_by(3) {
                let mut tampered = body.clone();
                tampered[at] ^= 0x80 | seed as u8;
                let derived = ProduceRequest::decode(&mut tampered.clone().freeze(), version);
                let by_hand = ProduceView::read(&tampered, version).map(|view| owned(&view));
                assert_eq!(by_hand.ok(), derived.ok(), "v{version} byte {at}");
            }
        }
    }
}

/// However many bytes the socket accepts at a time.
#[test]
fn a_request_in_pieces_matches_the_derived_codec() {
    let long = Bytes::from(vec![7; 10_000]);
    for version in versions() {
        for (seed, step) in (0..SEEDS).zip([7, 100, 10_000, 1_000_000].into_iter().cycle()) {
            let mut request: ProduceRequest = sample(seed, version).unwrap();
            let partitions = request.topic_data.iter_mut().flat_map(|it| &mut it.partition_data);
            partitions.step_by(2).for_each(|it| it.records = Some(long.clone()));
            let mut expected = BytesMut::new();
            request.encode(&mut expected, version).unwrap();
            let mut pieces = Pieces::default();
            encode_request(&request, &mut pieces, version).unwrap();
            let mut written = Vec::new();
            while pieces.has_remaining() {
                assert_eq!(pieces.remaining() + written.len(), expected.len());
                let mut slices = [IoSlice::new(&[]); 3];
                let count = pieces.chunks_vectored(&mut slices);
                assert_eq!(&*slices[0], pieces.chunk());
                let before = written.len();
                written.extend(slices[..count].iter().flat_map(|it| it.iter().copied()).take(step));
                pieces.advance(written.len() - before);
            }
            assert_eq!(written, expected, "v{version} in steps of {step}");
        }
    }
}

#[test]
fn the_writer_matches_the_derived_codec() {
    for version in versions() {
        for seed in 0..SEEDS {
            let mut response: ProduceResponse = sample(seed, version).unwrap();
            if seed % 2 == 0 {
                // The writer treats partitions without an error in another way.
                for topic in &mut response.responses {
                    for partition in &mut topic.partition_responses {
                        partition.error_code = 0;
                        partition.record_errors.clear();
                        partition.error_message = None;
                        partition.current_leader = LeaderIdAndEpoch::default();
                    }
                }
            }
            let mut expected = BytesMut::new();
            response.encode(&mut expected, version).unwrap();
            // The writer copies names and counts from the request.
            let topics = response.responses.iter().map(|topic| TopicProduceData {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_data: vec![
                    PartitionProduceData::default();
                    topic.partition_responses.len()
                ],
            });
            let request =
                ProduceRequest { topic_data: topics.collect(), ..ProduceRequest::default() };
            let request = with_records(request);
            let mut body = BytesMut::new();
            request.encode(&mut body, version).unwrap();
            let view = ProduceView::read(&body, version).unwrap();
            let mut out = BytesMut::new();
            let mut writer = ProduceWriter::begin(&mut out, version, view.topic_count()).unwrap();
            let mut positions = Vec::new();
            for (topic, expected) in view.topics().zip(&response.responses) {
                writer.topic(&mut out, &topic).unwrap();
                for partition in &expected.partition_responses {
                    positions.push(writer.partition(&mut out, partition).unwrap());
                }
                writer.end_topic(&mut out).unwrap();
            }
            let throttle_time_ms = response.throttle_time_ms;
            writer.finish(&mut out, &response.node_endpoints, throttle_time_ms).unwrap();
            assert_eq!(out, expected, "v{version}");

            for position in positions {
                position.fail(&mut out, ErrorCode::RequestTimedOut);
            }
            for partition in
                response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses)
            {
                partition.error_code = ErrorCode::RequestTimedOut.code();
                partition.base_offset = -1;
            }
            assert_eq!(ProduceResponse::decode(&mut out.freeze(), version), Ok(response));
        }
    }
}

fn with_records(mut request: ProduceRequest) -> ProduceRequest {
    for partition in request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data) {
        partition.records = Some(Bytes::from_static(b"batch"));
    }
    request
}
