//! A bare broker for Java's producers: it appends, copies to its followers, syncs and responds. It checks and indexes
//! nothing, has no offsets, and cannot be read. Leaders push each request to their followers at once.

mod choice;
mod disk;
mod growing;

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock, mpsc};
use std::thread;

use bytes::{BufMut as _, Bytes, BytesMut};
use kalda_model::Uuid;
use kalda_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use kalda_protocol::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use kalda_protocol::messages::delete_topics::{DeletableTopicResult, DeleteTopicsResponse};
use kalda_protocol::messages::init_producer_id::InitProducerIdResponse;
use kalda_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kalda_protocol::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use kalda_protocol::{ApiKey, Message, RequestHeader, ResponseHeader};

use crate::Outcome;
pub(super) use disk::Route;
use disk::{Logs, Waiter};

/// The versions that Java's producers use with Kalda and Kafka.
const APIS: [(ApiKey, i16); 6] = [
    (ApiKey::Produce, 13),
    (ApiKey::Metadata, 13),
    (ApiKey::ApiVersions, 4),
    (ApiKey::CreateTopics, 6),
    (ApiKey::DeleteTopics, 5),
    (ApiKey::InitProducerId, 5),
];

/// A client knows only one topic of a bare broker.
const TOPIC_ID: Uuid = Uuid::from_bytes([7; 16]);

/// The nodes, as threads of this process. They end with it and with their connections.
pub(super) struct Bare {
    pub(super) address: SocketAddr,
    listeners: Vec<TcpListener>,
}

struct Node {
    directory: PathBuf,
    route: Route,
    brokers: Vec<SocketAddr>,
    /// There is one at a time.
    topic: RwLock<Option<Topic>>,
}

struct Topic {
    name: String,
    partitions: i32,
    logs: Logs,
}

/// A response that waits until the disk has dropped each [`Waiter`] of its request.
struct Pending {
    response: BytesMut,
    durable: mpsc::Receiver<()>,
}

impl Bare {
    /// Starts a node in each directory.
    pub(super) fn start(directories: &[&Path], route: Route) -> Outcome<Self> {
        let count = directories.len();
        let listeners = (0..2 * count).map(|_| TcpListener::bind("127.0.0.1:0"));
        let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
        let addresses = listeners.iter().map(TcpListener::local_addr);
        let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
        let (for_clients, for_leaders) = addresses.split_at(count);
        for (id, directory) in directories.iter().enumerate() {
            let node = Arc::new(Node {
                directory: directory.to_path_buf(),
                route,
                brokers: for_clients.to_vec(),
                topic: RwLock::default(),
            });
            let followers = [&for_leaders[..id], &for_leaders[id + 1..]].concat();
            Arc::clone(&node).listen(listeners[id].try_clone()?, followers);
            node.listen(listeners[count + id].try_clone()?, Vec::new());
        }
        Ok(Self { address: for_clients[0], listeners })
    }
}

impl Drop for Bare {
    fn drop(&mut self) {
        for listener in &self.listeners {
            // It fails only if the socket no longer listens.
            let _ = socket2::SockRef::from(listener).shutdown(Shutdown::Both);
        }
    }
}

impl Node {
    fn listen(self: Arc<Self>, listener: TcpListener, followers: Vec<SocketAddr>) {
        thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                let (node, followers) = (Arc::clone(&self), followers.clone());
                thread::spawn(move || {
                    if let Err(error) = node.serve(&stream, &followers) {
                        eprintln!("the bare broker: {error}");
                    }
                });
            }
        });
    }

    fn serve(&self, stream: &TcpStream, followers: &[SocketAddr]) -> Outcome<()> {
        let followers = &followers.iter().map(TcpStream::connect).collect::<Result<Vec<_>, _>>()?;
        followers.iter().chain([stream]).try_for_each(|it| it.set_nodelay(true))?;
        thread::scope(|scope| {
            let (queue, pending) = mpsc::channel();
            scope.spawn(move || respond(stream, followers, pending));
            while let Some(frame) = read_frame(stream) {
                followers.iter().try_for_each(|mut it| it.write_all(&frame))?;
                let (waiter, durable) = mpsc::channel();
                queue.send(Pending { response: self.handle(&frame, &waiter)?, durable })?;
            }
            Ok(())
        })
    }

    fn handle(&self, frame: &Bytes, waiter: &Waiter) -> Outcome<BytesMut> {
        let (header, body) = RequestHeader::decode(&frame[4..])?;
        let (body, version) = (&mut frame.slice_ref(body), header.api_version);
        match header.api_key {
            ApiKey::Produce => {
                encode(&header, &self.produce(ProduceRequest::decode(body, version)?, waiter)?)
            }
            ApiKey::Metadata => encode(&header, &self.metadata()),
            ApiKey::ApiVersions => encode(&header, &api_versions()),
            ApiKey::CreateTopics => {
                encode(&header, &self.create(CreateTopicsRequest::decode(body, version)?)?)
            }
            ApiKey::DeleteTopics => encode(&header, &self.delete()),
            ApiKey::InitProducerId => {
                encode(&header, &InitProducerIdResponse { producer_id: 0, ..Default::default() })
            }
            other => Err(format!("{other:?} is not supported").into()),
        }
    }

    fn produce(&self, mut request: ProduceRequest, waiter: &Waiter) -> Outcome<ProduceResponse> {
        let data = request.topic_data.pop().ok_or("the request names no topic")?;
        let topic = self.topic.read().expect("nothing panics");
        topic.as_ref().ok_or("there is no topic")?.logs.append(&data.partition_data, waiter)?;
        let partition_responses = (data.partition_data.iter())
            .map(|it| PartitionProduceResponse { index: it.index, ..Default::default() })
            .collect();
        let response =
            TopicProduceResponse { name: data.name, topic_id: data.topic_id, partition_responses };
        Ok(ProduceResponse { responses: vec![response], ..Default::default() })
    }

    fn create(&self, mut request: CreateTopicsRequest) -> Outcome<CreateTopicsResponse> {
        let wanted = request.topics.pop().ok_or("the request names no topic")?;
        let (name, partitions) = (wanted.name, wanted.num_partitions);
        let logs = Logs::create(&self.directory, partitions, self.route)?;
        let topics = vec![CreatableTopicResult { name: name.clone(), ..Default::default() }];
        *self.topic.write().expect("nothing panics") = Some(Topic { name, partitions, logs });
        Ok(CreateTopicsResponse { topics, ..Default::default() })
    }

    fn delete(&self) -> DeleteTopicsResponse {
        let name = self.topic.write().expect("nothing panics").take().map(|it| it.name);
        let responses = vec![DeletableTopicResult { name, ..Default::default() }];
        DeleteTopicsResponse { responses, ..Default::default() }
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |(node_id, address): (i32, &SocketAddr)| MetadataResponseBroker {
            node_id,
            host: address.ip().to_string(),
            port: address.port().into(),
            rack: None,
        };
        let nodes = 0..self.brokers.len() as i32;
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: partition_index % nodes.end,
            leader_epoch: 0,
            replica_nodes: nodes.clone().collect(),
            isr_nodes: nodes.clone().collect(),
            ..Default::default()
        };
        let topic = |it: &Topic| MetadataResponseTopic {
            name: Some(it.name.clone()),
            topic_id: TOPIC_ID,
            partitions: (0..it.partitions).map(partition).collect(),
            ..Default::default()
        };
        MetadataResponse {
            brokers: (0..).zip(&self.brokers).map(broker).collect(),
            controller_id: 0,
            topics: self.topic.read().expect("nothing panics").iter().map(topic).collect(),
            ..Default::default()
        }
    }
}

fn api_versions() -> ApiVersionsResponse {
    let api_keys = APIS.map(|(key, max_version)| ApiVersion {
        api_key: key.value(),
        min_version: 0,
        max_version,
    });
    ApiVersionsResponse { api_keys: api_keys.to_vec(), ..Default::default() }
}

/// Sends the responses in order, until a connection or a disk fails.
fn respond(mut stream: &TcpStream, followers: &[TcpStream], pending: mpsc::Receiver<Pending>) {
    for Pending { response, durable } in pending {
        let is_stored =
            durable.recv().is_err() && followers.iter().all(|it| read_frame(it).is_some());
        if !is_stored || stream.write_all(&response).is_err() {
            return;
        }
    }
}

/// The next frame with its length. `None` if the connection has ended.
fn read_frame(mut stream: &TcpStream) -> Option<Bytes> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).ok()?;
    let mut frame = vec![0; 4 + u32::from_be_bytes(prefix) as usize];
    frame[..4].copy_from_slice(&prefix);
    stream.read_exact(&mut frame[4..]).ok()?;
    Some(frame.into())
}

fn encode(request: &RequestHeader<'_>, response: &impl Message) -> Outcome<BytesMut> {
    let mut frame = BytesMut::zeroed(4);
    let header = ResponseHeader { correlation_id: request.correlation_id };
    header.encode(&mut frame, request.api_key, request.api_version);
    response.encode(&mut frame, request.api_version)?;
    let len = u32::try_from(frame.len() - 4)?;
    (&mut frame[..4]).put_u32(len);
    Ok(frame)
}
