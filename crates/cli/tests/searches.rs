//! Commands that look at several topics at once.

use serde_json::{Value, json};

use crate::nouns::Shell;

#[tokio::test(flavor = "multi_thread")]
async fn records_are_merged_by_time_and_sizes_are_summed_by_prefix() {
    let shell = Shell::start(&[("log.retention.ms", "-1")]).await;
    shell.ok("topic create shop.orders shop.payments other -p 2");
    for (topic, times) in [("shop.orders", [3, 1]), ("shop.payments", [2, 4]), ("other", [0, 5])] {
        let lines = times
            .map(|ms| format!("{}\n", json!({"ts": ms, "payload": format!("order-{}", ms % 4)})));
        assert_eq!(shell.call(&format!("produce {topic} -J"), &lines.concat()).0, 0);
    }
    let times = |line: &str| shell.ok(&format!("consume {line} -f %T,"));
    assert_eq!(times("shop. --prefixed"), "1,2,3,4,");
    assert_eq!(times("other,shop.payments --match order-0"), "0,4,");
    shell.refuses("consume nothing --prefixed", "No topic");
    let (code, text) = shell.call("consume other,missing", "");
    assert!(code == 4 && text.contains("missing"), "{code}: {text}");

    let sums: Vec<Value> =
        serde_json::from_str(&shell.ok("topic list --by-prefix --json")).unwrap();
    let counts = Vec::from_iter(sums.iter().map(|sum| &sum["topics"]));
    assert_eq!(counts, [2, 1], "{sums:?}");
}
