//! Events in, responses asserted.

use kalda_metadata::ConfigMap;

use super::*;

const ID: Uuid = Uuid(77);
const AT: fn(i64) -> MonotonicMs = MonotonicMs;

fn client() -> Client {
    ["id", "producer-1", "apache-kafka-java", "4.4.0", "10.0.0.1", "5000"].map(str::to_owned)
}

fn subscription(settings: &[(&str, &str)]) -> Subscription {
    let owned = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Subscription::read(&owned.collect::<ConfigMap>()).unwrap()
}

fn subscribed() -> Instances {
    let mut instances = Instances::default();
    let every_second = subscription(&[("metrics", "b.,a."), ("interval.ms", "1000")]);
    let of_others = subscription(&[("metrics", "*"), ("match", "client_id=other")]);
    instances.set_subscriptions(vec![every_second, of_others]);
    instances
}

fn push(subscription_id: i32) -> Push {
    let compression = Some(Compression::Zstd);
    Push { id: ID, subscription_id, is_terminating: false, compression }
}

fn outcome(instances: &mut Instances, push: Push, now_ms: i64) -> ErrorCode {
    instances.on_push(&push, client(), false, AT(now_ms)).err().unwrap_or(ErrorCode::None)
}

#[test]
fn a_client_gets_what_matching_subscriptions_want() {
    let mut instances = subscribed();
    let wanted = instances.on_get(ID, client(), AT(0)).unwrap();
    assert_eq!((wanted.metrics, wanted.interval_ms), (vec!["a.".into(), "b.".into()], 1000));
    let again = instances.on_get(ID, client(), AT(999));
    assert_eq!(again, Err(ErrorCode::ThrottlingQuotaExceeded));
    assert!(instances.on_get(ID, client(), AT(1000)).is_ok());

    instances.set_subscriptions(Vec::new());
    let changed = instances.on_get(ID, client(), AT(1001)).unwrap();
    assert_eq!((changed.metrics.len(), changed.interval_ms), (0, INTERVAL_MS_DEFAULT));
    assert_ne!(changed.subscription_id, wanted.subscription_id);
}

#[test]
fn a_client_pushes_once_in_each_interval() {
    let mut instances = subscribed();
    let id = instances.on_get(ID, client(), AT(0)).unwrap().subscription_id;
    assert_eq!(outcome(&mut instances, push(id), 500), ErrorCode::None, "the first may be early");
    assert_eq!(outcome(&mut instances, push(id), 600), ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(outcome(&mut instances, push(id), 1500), ErrorCode::None);
    let last = Push { is_terminating: true, ..push(id) };
    assert_eq!(outcome(&mut instances, last, 1600), ErrorCode::None, "the last one too");
    assert_eq!(outcome(&mut instances, push(id), 9000), ErrorCode::InvalidRequest);
}

#[test]
fn a_client_with_an_old_subscription_may_ask_again_at_once() {
    let mut instances = subscribed();
    let id = instances.on_get(ID, client(), AT(0)).unwrap().subscription_id;
    assert_eq!(outcome(&mut instances, push(id + 1), 10), ErrorCode::UnknownSubscriptionId);
    assert!(instances.on_get(ID, client(), AT(20)).is_ok());
    let unknown = Push { compression: None, ..push(id) };
    assert_eq!(outcome(&mut instances, unknown, 2000), ErrorCode::UnsupportedCompressionType);
    let too_large = instances.on_push(&push(id), client(), true, AT(4000)).err();
    assert_eq!(too_large, Some(ErrorCode::TelemetryTooLarge));
    let without_id = Push { id: Uuid::ZERO, ..push(id) };
    assert_eq!(outcome(&mut instances, without_id, 6000), ErrorCode::InvalidRequest);
}

#[test]
fn another_broker_accepts_the_same_subscription() {
    let id = subscribed().on_get(ID, client(), AT(0)).unwrap().subscription_id;
    assert_eq!(outcome(&mut subscribed(), push(id), 0), ErrorCode::None);
}

#[test]
fn silent_clients_are_forgotten() {
    let mut instances = subscribed();
    assert!(instances.on_get(ID, client(), AT(0)).is_ok());
    assert_eq!(instances.current(AT(SILENT_MS_MIN)).len(), 1);
    assert_eq!(instances.current(AT(SILENT_MS_MIN + 1)).len(), 0);
    assert!(instances.by_silence.is_empty());
}

#[test]
fn a_new_client_displaces_the_one_that_has_been_silent_for_longest() {
    let mut instances = Instances::default();
    let mut ask = |id: usize, now_ms: usize| {
        instances.on_get(Uuid(id as u128), client(), AT(now_ms as i64)).is_ok()
    };
    assert!((0..INSTANCES_MAX).all(|id| ask(id, id)));
    // Only a client that the broker remembers is refused for asking again so soon.
    assert!(!ask(0, INSTANCES_MAX));
    assert!(ask(INSTANCES_MAX, INSTANCES_MAX));
    assert_eq!([0, 2, 1].map(|id| ask(id, INSTANCES_MAX)), [false, false, true]);
    assert_eq!(instances.by_id.len(), INSTANCES_MAX);
}
