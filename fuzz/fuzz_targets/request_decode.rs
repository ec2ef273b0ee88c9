//! A request from a client: header and body of any API and version.
#![no_main]

mod rewrite;

use bytes::Bytes;
use kalda_protocol::{ApiKey, Message as _, RequestHeader, RequestPrefix, for_each_api, messages};
use libfuzzer_sys::fuzz_target;

macro_rules! decode_request {
    ($(($name:ident, $key:literal, $module:ident, $request:ident, $response:ident),)*) => {
        fn decode_request(key: ApiKey, version: i16, body: Bytes) {
            match key {
                $(ApiKey::$name => {
                    rewrite::decode_and_rewrite::<messages::$module::$request>(body, version);
                })*
            }
        }
    };
}
for_each_api!(decode_request);

/// The hand-written decoder of Produce must return the same as the generated one.
fn compare_produce_decoders(version: i16, body: &[u8]) {
    let mut copy = Bytes::copy_from_slice(body);
    let derived = messages::produce::ProduceRequest::decode(&mut copy, version);
    let by_hand = kalda_protocol::produce::ProduceView::read(body, version);
    assert_eq!(by_hand.is_ok(), derived.is_ok());
    let (Ok(view), Ok(derived)) = (by_hand, derived) else { return };
    assert_eq!((view.acks, view.timeout_ms), (derived.acks, derived.timeout_ms));
    assert_eq!(view.topics().count(), derived.topic_data.len());
    for (topic, known) in view.topics().zip(&derived.topic_data) {
        assert_eq!((topic.name, topic.id), (&*known.name, known.topic_id));
        assert_eq!(topic.partitions().count(), known.partition_data.len());
        for (partition, known) in topic.partitions().zip(&known.partition_data) {
            assert_eq!(
                (partition.index, partition.records),
                (known.index, known.records.as_deref())
            );
        }
    }
}

fuzz_target!(|data: &[u8]| {
    let prefix = RequestPrefix::peek(data);
    let Ok((header, body)) = RequestHeader::decode(data) else { return };
    let prefix = prefix.expect("a header contains the prefix");
    assert_eq!(prefix.correlation_id, header.correlation_id);
    // Earlier versions have message sets, which only the generated decoder reads.
    if header.api_key == ApiKey::Produce && header.api_version >= 3 {
        compare_produce_decoders(header.api_version, body);
    }
    decode_request(header.api_key, header.api_version, Bytes::copy_from_slice(body));
});
