//! A client for tests, with one blocking socket. It sends and returns the structs of the protocol
//! crate, so tests can also send invalid requests. The tests of the command line use it too.

#![allow(dead_code, reason = "the tests of the binary use only a part of it")]

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kalda_model::{ProducerEpoch, ProducerId, Uuid};
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreatableTopicResult, CreateTopicsRequest,
};
use kalda_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use kalda_protocol::messages::init_producer_id::InitProducerIdRequest;
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponseTopic,
};
use kalda_protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use kalda_protocol::{Message as _, Request, RequestHeader, ResponseHeader};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, Compression, Producer};

/// Longer than any request takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// One connection.
pub(crate) struct Client {
    stream: TcpStream,
    correlation_id: i32,
    received: i32,
    /// The client id.
    pub(crate) id: &'static str,
}

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        Self::try_connect(address).expect("the broker listens")
    }

    pub(crate) fn try_connect(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, correlation_id: 0, received: 0, id: "test" })
    }

    /// Sends a request without waiting for the response.
    pub(crate) fn send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        self.correlation_id += 1;
        let mut frame = BytesMut::from(&[0; 4][..]);
        let header = RequestHeader {
            api_key: R::KEY,
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(self.id),
        };
        header.encode(&mut frame).expect("a short client id");
        request.encode(&mut frame, version).expect("the test's request fits its version");
        let len = (frame.len() - 4) as i32;
        frame[..4].copy_from_slice(&len.to_be_bytes());
        self.stream.write_all(&frame)
    }

    /// Reads the next response, which must have no bytes left after decoding.
    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        let mut body = vec![0; i32::from_be_bytes(len) as usize];
        self.stream.read_exact(&mut body)?;
        let mut body = Bytes::from(body);
        let header = ResponseHeader::decode(&mut body, R::KEY, version).expect("a header");
        self.received += 1;
        assert_eq!(header.correlation_id, self.received, "responses come in order");
        let response = R::Response::decode(&mut body, version)
            .unwrap_or_else(|error| panic!("{:?} v{version}: {error}", R::KEY));
        assert!(body.is_empty(), "{:?} v{version}: {} bytes too many", R::KEY, body.len());
        Ok(response)
    }

    pub(crate) fn try_call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> io::Result<R::Response> {
        self.send(version, request)?;
        self.receive::<R>(version)
    }

    pub(crate) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.try_call(version, request)
            .unwrap_or_else(|error| panic!("{:?} v{version}: {error}", R::KEY))
    }

    /// Counts the last request as complete, because it has no response.
    pub(crate) fn skip_response(&mut self) {
        self.received += 1;
    }

    /// Changes settings of a topic.
    pub(crate) fn alter(&mut self, topic: &str, settings: &[(&str, &str)]) {
        const TOPIC: i8 = 2;
        let altered = self.alter_resource(TOPIC, topic, settings);
        assert_eq!(altered, (0, None));
    }

    /// Changes a setting of broker 1.
    pub(crate) fn alter_broker(&mut self, name: &str, value: &str) {
        const BROKER: i8 = 4;
        assert_eq!(self.alter_resource(BROKER, "1", &[(name, value)]), (0, None));
    }

    pub(crate) fn alter_resource(
        &mut self,
        resource_type: i8,
        name: &str,
        settings: &[(&str, &str)],
    ) -> (i16, Option<String>) {
        let configs = settings.iter().map(|(name, value)| AlterableConfig {
            name: (*name).to_owned(),
            config_operation: 0,
            value: Some((*value).to_owned()),
        });
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type,
                resource_name: name.to_owned(),
                configs: configs.collect(),
            }],
            validate_only: false,
        };
        let altered = self.call(1, &request).responses.remove(0);
        (altered.error_code, altered.error_message)
    }

    /// Sends nothing more, and reads until the broker has closed the connection.
    pub(crate) fn end_and_drain(&mut self) -> io::Result<u64> {
        self.stream.shutdown(std::net::Shutdown::Write)?;
        io::copy(&mut self.stream, &mut io::sink())
    }

    /// Sends raw bytes, for invalid requests.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Reads the next frame as it is.
    pub(crate) fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        let mut frame = vec![0; u32::from_be_bytes(len) as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(frame)
    }

    /// Waits until the broker closes the connection. Returns whether it did.
    pub(crate) fn is_closed_by_broker(&mut self) -> bool {
        matches!(self.stream.read(&mut [0; 1]), Ok(0))
            || self
                .stream
                .read(&mut [0; 1])
                .is_err_and(|e| e.kind() == io::ErrorKind::ConnectionReset)
    }

    // Requests that most tests need.

    pub(crate) fn create(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Uuid {
        let made = self.try_create(name, partitions, configs).expect("the broker responds");
        assert_eq!(made.error_code, 0, "{name}: {:?}", made.error_message);
        made.topic_id
    }

    pub(crate) fn try_create(
        &mut self,
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> io::Result<CreatableTopicResult> {
        let mut request = CreateTopicsRequest::default();
        request.topics.push(new_topic(name, partitions, configs));
        Ok(self.try_call(7, &request)?.topics.remove(0))
    }

    pub(crate) fn describe(&mut self, name: &str) -> MetadataResponseTopic {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.to_owned()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        self.call(12, &request).topics.remove(0)
    }

    pub(crate) fn leader_epoch(&mut self, name: &str) -> i32 {
        self.describe(name).partitions[0].leader_epoch
    }

    pub(crate) fn produce(
        &mut self,
        topic: &str,
        index: i32,
        records: Bytes,
    ) -> PartitionProduceResponse {
        let request = produce_request(topic, index, -1, records);
        self.call(12, &request).responses.remove(0).partition_responses.remove(0)
    }

    pub(crate) fn produce_ok(&mut self, topic: &str, index: i32, records: Bytes) -> i64 {
        let produced = self.produce(topic, index, records);
        assert_eq!(produced.error_code, 0, "{:?}", produced.error_message);
        produced.base_offset
    }

    pub(crate) fn fetch(&mut self, topic: &str, index: i32, offset: i64) -> PartitionData {
        let response = self.call(12, &fetch_request(topic, index, offset));
        only(response)
    }

    /// All records from `offset` to the high watermark.
    pub(crate) fn read_all(&mut self, topic: &str, index: i32, offset: i64) -> Vec<Read> {
        let mut read = Vec::new();
        let mut next = offset;
        loop {
            let fetched = self.fetch(topic, index, next);
            assert_eq!(fetched.error_code, 0, "{topic}-{index} from {next}");
            let bytes = fetched.records.unwrap_or_default();
            // Compaction leaves batches without records.
            let Some(last) = BatchIter::new(&bytes).filter_map(Result::ok).last() else {
                return read;
            };
            let found = records(&bytes);
            let from = next;
            next = last.next_offset().0;
            read.extend(found.into_iter().filter(|record| record.offset >= from));
        }
    }

    pub(crate) fn list_offset(
        &mut self,
        topic: &str,
        index: i32,
        timestamp: i64,
    ) -> ListOffsetsPartitionResponse {
        self.list_offset_at(0, topic, index, timestamp)
    }

    pub(crate) fn list_offset_at(
        &mut self,
        isolation_level: i8,
        topic: &str,
        index: i32,
        timestamp: i64,
    ) -> ListOffsetsPartitionResponse {
        let mut request = list_offsets_request(topic, index, timestamp);
        request.isolation_level = isolation_level;
        self.call(9, &request).topics.remove(0).partitions.remove(0)
    }

    /// The id of a new idempotent producer.
    pub(crate) fn producer_id(&mut self) -> i64 {
        let response = self.call(
            4,
            &InitProducerIdRequest { transactional_id: None, ..InitProducerIdRequest::default() },
        );
        assert_eq!((response.error_code, response.producer_epoch), (0, 0));
        response.producer_id
    }
}

/// A record as a consumer gets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Read {
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) value: Vec<u8>,
}

/// The records of fetched batches, which must be complete and have a valid checksum.
pub(crate) fn records(bytes: &Bytes) -> Vec<Read> {
    let mut read = Vec::new();
    for batch in BatchIter::new(bytes) {
        let Ok(batch) = batch else { break };
        assert!(batch.is_intact(), "the checksum at offset {}", batch.base_offset());
        if batch.is_control() {
            continue;
        }
        let codec = batch.compression().expect("a known codec");
        let payload = kalda_records::compression::decompress(codec, batch.payload(), 64 << 20);
        let payload = payload.expect("it decompresses");
        for record in kalda_records::RecordIter::new(&payload, &batch.header()) {
            let record = record.expect("a whole record");
            read.push(Read {
                offset: record.offset.0,
                timestamp: record.timestamp,
                value: record.value.unwrap_or_default().to_vec(),
            });
        }
    }
    read
}

pub(crate) fn new_topic(name: &str, partitions: i32, configs: &[(&str, &str)]) -> CreatableTopic {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
    };
    CreatableTopic {
        name: name.to_owned(),
        num_partitions: partitions,
        replication_factor: 1,
        configs: configs.iter().map(config).collect(),
        ..CreatableTopic::default()
    }
}

pub(crate) fn produce_request(
    topic: &str,
    index: i32,
    acks: i16,
    records: Bytes,
) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: topic.to_owned(),
            partition_data: vec![PartitionProduceData { index, records: Some(records) }],
            ..TopicProduceData::default()
        }],
    }
}

pub(crate) fn fetch_request(topic: &str, index: i32, offset: i64) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: topic.to_owned(),
            partitions: vec![FetchPartition {
                partition: index,
                fetch_offset: offset,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// The request of a consumer.
pub(crate) fn list_offsets_request(topic: &str, index: i32, timestamp: i64) -> ListOffsetsRequest {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic.to_owned(),
            partitions: vec![ListOffsetsPartition {
                partition_index: index,
                timestamp,
                ..ListOffsetsPartition::default()
            }],
        }],
        ..ListOffsetsRequest::default()
    }
}

/// The only partition of a response.
pub(crate) fn only(mut response: FetchResponse) -> PartitionData {
    assert_eq!(response.error_code, 0);
    assert_eq!(response.responses.len(), 1);
    assert_eq!(response.responses[0].partitions.len(), 1);
    response.responses.remove(0).partitions.remove(0)
}

/// The properties of a new batch.
#[derive(Clone, Copy)]
pub(crate) struct Batch {
    pub(crate) producer: Producer,
    pub(crate) compression: Compression,
    pub(crate) first_timestamp: i64,
}

impl Default for Batch {
    fn default() -> Self {
        let producer = Producer::NONE;
        Self { producer, compression: Compression::None, first_timestamp: NOON }
    }
}

/// A time in 2024, for records whose timestamp does not matter.
pub(crate) const NOON: i64 = 1_710_000_000_000;

impl Batch {
    pub(crate) fn of(producer_id: i64, epoch: i16, base_sequence: i32) -> Self {
        let producer =
            Producer { id: ProducerId(producer_id), epoch: ProducerEpoch(epoch), base_sequence };
        Self { producer, ..Self::default() }
    }

    /// Builds a batch with one record per value, a millisecond apart.
    pub(crate) fn build<V: AsRef<[u8]>>(self, values: impl IntoIterator<Item = V>) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions {
            producer: self.producer,
            compression: self.compression,
            ..BatchOptions::default()
        });
        for (timestamp, value) in (self.first_timestamp..).zip(values) {
            builder.append(timestamp, None, Some(value.as_ref()), &[]);
        }
        builder.build().expect("memory takes every write")
    }
}

/// A batch with default properties.
pub(crate) fn batch<V: AsRef<[u8]>>(values: impl IntoIterator<Item = V>) -> Bytes {
    Batch::default().build(values)
}
