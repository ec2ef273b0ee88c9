//! Another switch gets further than this one.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use super::*;

const STATE: &str = "mirror.state";

pub(super) async fn state(cluster: &Cluster) -> Option<String> {
    let settings = cluster.admin.describe_configs(&ConfigResource::topic("t")).await.unwrap();
    settings.into_iter().find(|it| it.name == STATE)?.value
}

#[tokio::test]
async fn a_switched_topic_stays_open_and_its_source_stays_fenced() {
    let pair = Pair::new("a b").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    let (source, target) = (&pair.source, &pair.target);
    let (quiet, timeout) = (Duration::ZERO, Duration::from_secs(60));
    let options = SwitchOptions { scope: Scope::All, quiet, timeout, is_fenced: true };
    let mut switch = pin!(mirror::switch(&target.admin, Some(&source.admin), &options, &drop));
    // The switch advances by one request at a time, and rests once it has closed the topic.
    while state(target).await.as_deref() != Some("switching") {
        let polled = poll_fn(|context| Poll::Ready(switch.as_mut().poll(context))).await;
        assert!(polled.is_pending(), "{polled:?}");
    }
    target.alter(&ConfigResource::topic("t"), STATE, Some("switched")).await;
    write(&target.producer(), "t", "c").await;

    let refused = switch.await.unwrap_err().to_string();
    assert!(refused.contains("is switched, and cannot become following"), "{refused}");
    assert_eq!(state(source).await.as_deref(), Some("switching"));
    write(&target.producer(), "t", "d").await;
    assert_eq!(target.values("t").await, "a b c d");
}
