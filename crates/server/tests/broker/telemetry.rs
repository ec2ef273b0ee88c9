//! Metrics that clients send (KIP-714): from the subscription to the page.

use kalda_model::Uuid;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use kalda_protocol::messages::push_telemetry::PushTelemetryRequest;
use kalda_records::compression::{Compression, compress};

use crate::broker::metrics::scrape;
use crate::broker::rig::Rig;
use crate::client::Client;

const CLIENT_METRICS: i8 = 16;

/// Sets the subscription `s`. Returns the error code.
fn subscribe(client: &mut Client, settings: &[(&str, &str)]) -> i16 {
    let configs = settings.iter().map(|(name, value)| AlterableConfig {
        name: (*name).to_owned(),
        config_operation: 0,
        value: Some((*value).to_owned()),
    });
    let resource = AlterConfigsResource {
        resource_type: CLIENT_METRICS,
        resource_name: "s".to_owned(),
        configs: configs.collect(),
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    client.call(1, &request).responses[0].error_code
}

/// A field with bytes, as Protocol Buffers write it.
fn field(number: u8, value: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, u8::try_from(value.len()).unwrap()], value].concat()
}

/// `org.apache.kafka.producer.sent`, with the growth `value` and an attribute.
fn sent(value: u8) -> Vec<u8> {
    let topic = [field(1, b"topic"), field(2, &field(1, b"t\"1"))].concat();
    let whole = [&[6 << 3 | 1, value][..], &[0; 7]].concat();
    let point = field(1, &[whole, field(7, &topic)].concat());
    let is_growing = vec![2 << 3, 1, 3 << 3, 1];
    let name = field(1, b"org.apache.kafka.producer.sent");
    let metric = [name, field(7, &[point, is_growing].concat())].concat();
    field(1, &field(2, &field(2, &metric)))
}

fn zstd(metrics: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    compress(Compression::Zstd, None, metrics, &mut compressed).unwrap();
    compressed
}

#[test]
fn the_metrics_of_a_client_appear_on_the_page() {
    let rig = Rig::start(&[("telemetry.max.bytes", "1000")]);
    let mut client = rig.client();
    let settings = [("metrics", "org.apache.kafka.producer."), ("interval.ms", "100")];
    assert_eq!(subscribe(&mut client, &settings), 0);
    let ask = GetTelemetrySubscriptionsRequest { client_instance_id: Uuid::ZERO };
    let wanted = client.call(0, &ask);
    assert_eq!(wanted.requested_metrics, ["org.apache.kafka.producer."]);
    assert_eq!((wanted.push_interval_ms, wanted.telemetry_max_bytes), (100, 1000));

    let mut push = |compressed: Vec<u8>| {
        let request = PushTelemetryRequest {
            client_instance_id: wanted.client_instance_id,
            subscription_id: wanted.subscription_id,
            terminating: false,
            compression_type: Compression::Zstd.id().cast_signed(),
            metrics: compressed.into(),
        };
        // The interval is over when the broker accepts the next push.
        loop {
            match client.call(0, &request).error_code {
                code if code == ErrorCode::ThrottlingQuotaExceeded.code() => {}
                code => return ErrorCode::from_code(code).unwrap(),
            }
        }
    };
    assert_eq!(push(zstd(&sent(3))), ErrorCode::None);
    assert_eq!(push(zstd(&sent(4))), ErrorCode::None);
    assert_eq!(push(zstd(b"no metrics")), ErrorCode::InvalidRecord);
    assert_eq!(push(zstd(&[0; 1001])), ErrorCode::TelemetryTooLarge);
    // A frame that promises 2^62 bytes.
    let huge = [&[0x28, 0xb5, 0x2f, 0xfd, 0xe0][..], &[0, 0, 0, 0, 0, 0, 0, 0x40], &[1, 0, 0]];
    assert_eq!(push(huge.concat()), ErrorCode::InvalidRecord);
    let page = scrape(&rig);
    let found = page.iter().filter(|(name, _)| name.starts_with("kafka_client_producer_sent{"));
    let found: Vec<_> = found.collect();
    assert_eq!(found.len(), 1);
    assert!(found[0].0.contains("topic=\"t\\\"1\"") && *found[0].1 == 7.0, "{found:?}");
}

#[test]
fn invalid_subscriptions_are_refused() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    let invalid = [
        (("interval.ms", "99"), ErrorCode::InvalidRequest),
        (("match", "client=x"), ErrorCode::InvalidConfig),
        (("match", "client_id=["), ErrorCode::InvalidConfig),
        (("other", "x"), ErrorCode::InvalidConfig),
    ];
    for (setting, error) in invalid {
        assert_eq!(subscribe(&mut client, &[setting]), error.code(), "{setting:?}");
    }
}
