//! Sends alerts to Alertmanager, or to a receiver of its webhooks.

use std::collections::BTreeMap;

use kalda_inspect::remote::Remote;
use kalda_model::{CollectTree as _, WallMs};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Alert;
use crate::assets::fingerprint;

/// Alertmanager forgets an alert that is not repeated.
const REPEAT_MS: i64 = 60_000;
/// The end of the path of Alertmanager's own interface.
const ALERTMANAGER: &str = "/api/v2/alerts";

/// The end of an alert that has not ended, as Go writes it.
const NO_END: &str = "0001-01-01T00:00:00Z";

/// A receiver of alerts.
#[derive(Debug)]
pub struct Webhook {
    receiver: Remote,
    /// Labels of the node, for each alert.
    labels: Vec<(&'static str, String)>,
    sent: Mutex<Sent>,
}

/// What the receiver knows.
#[derive(Debug, Default)]
struct Sent {
    at_ms: i64,
    alerts: BTreeMap<(&'static str, String), Alert>,
    has_failed: bool,
}

impl Webhook {
    /// A receiver at this address.
    ///
    /// # Errors
    /// It is not an address with `http` or `https`.
    pub fn new(url: &str, labels: Vec<(&'static str, String)>) -> Result<Self, String> {
        Ok(Self { receiver: Remote::new(url)?, labels, sent: Mutex::default() })
    }

    fn is_alertmanager(&self) -> bool {
        self.receiver.url().ends_with(ALERTMANAGER)
    }

    /// Sends what changed. A failed delivery is repeated with the next measurement.
    pub(super) async fn send(&self, now: WallMs, alerts: &[Alert]) {
        let Some(message) = self.message(now, alerts) else { return };
        let posted = self.receiver.post(message.to_string()).await;
        let mut sent = self.sent.lock();
        match posted {
            Ok(_) => {
                let key = |alert: &Alert| (alert.rule, alert.subject.clone());
                let alerts = alerts.iter().map(|it| (key(it), it.clone())).collect_tree();
                *sent = Sent { at_ms: now.0, alerts, has_failed: false };
            }
            Err(why) => {
                if !std::mem::replace(&mut sent.has_failed, true) {
                    // The URL can contain a secret.
                    let why = why.problem;
                    tracing::warn!("alerts cannot be sent to alerts.webhook.url: {why}");
                }
            }
        }
    }

    /// The message that is due, if there is one.
    fn message(&self, now: WallMs, alerts: &[Alert]) -> Option<Value> {
        let sent = self.sent.lock();
        let is_firing = |key: &(&'static str, String)| {
            alerts.iter().any(|alert| alert.rule == key.0 && alert.subject == key.1)
        };
        let over: Vec<_> = sent.alerts.iter().filter(|(key, _)| !is_firing(key)).collect();
        let is_new =
            |alert: &Alert| !sent.alerts.contains_key(&(alert.rule, alert.subject.clone()));
        let is_changed = !over.is_empty() || alerts.iter().any(is_new);
        let is_due = self.is_alertmanager() && now.0 - sent.at_ms >= REPEAT_MS;
        if !is_changed && (!is_due || alerts.is_empty()) {
            return None;
        }
        let firing = alerts.iter().map(|alert| self.alert(alert, None));
        let all: Vec<Value> =
            firing.chain(over.iter().map(|(_, alert)| self.alert(alert, Some(now)))).collect();
        if self.is_alertmanager() {
            return Some(all.into());
        }
        let status = if alerts.is_empty() { "resolved" } else { "firing" };
        let labels: BTreeMap<_, _> = self.labels.iter().cloned().collect_tree();
        // Receivers keep one incident for each group. So each node has a group of its own.
        let group: Vec<_> = labels.iter().map(|(name, it)| format!("{name}={it:?}")).collect();
        Some(json!({
            "version": "4",
            "groupKey": format!("{{}}:{{{}}}", group.join(", ")),
            "truncatedAlerts": 0,
            "receiver": "kalda",
            "status": status,
            "groupLabels": labels,
            "commonLabels": labels,
            "commonAnnotations": {},
            "externalURL": "",
            "alerts": all,
        }))
    }

    fn alert(&self, alert: &Alert, end: Option<WallMs>) -> Value {
        let mut labels = json!({
            "alertname": format!("Kalda{}", alert.rule),
            "severity": if alert.is_critical { "critical" } else { "warning" },
            "subject": alert.subject,
        });
        for (name, value) in &self.labels {
            labels[*name] = json!(value);
        }
        let mut message = json!({
            "labels": labels,
            "annotations": { "summary": alert.text, "command": format!("kalda {}", alert.command) },
            "startsAt": WallMs(alert.since_ms).as_rfc3339(),
        });
        if !alert.advice.is_empty() {
            let fix = if alert.fix.is_empty() { "" } else { " kalda " };
            message["annotations"]["action"] = json!(format!("{}{fix}{}", alert.advice, alert.fix));
        }
        if let Some(end) = end {
            message["endsAt"] = json!(end.as_rfc3339());
        }
        if !self.is_alertmanager() {
            message["status"] = json!(if end.is_some() { "resolved" } else { "firing" });
            // Alertmanager sends these for every alert, and some receivers refuse alerts without them.
            message["generatorURL"] = json!("");
            message["fingerprint"] =
                json!(format!("{:016x}", fingerprint(labels.to_string().as_bytes())));
            if end.is_none() {
                message["endsAt"] = json!(NO_END);
            }
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alert(subject: &str) -> Alert {
        Alert {
            rule: "StalledGroup",
            subject: subject.to_owned(),
            is_critical: false,
            text: "group a does not read".to_owned(),
            command: "consumer-groups".to_owned(),
            advice: String::new(),
            fix: String::new(),
            since_ms: 0,
        }
    }

    fn delivered(webhook: &Webhook, now: i64, alerts: &[Alert]) -> Option<Value> {
        let message = webhook.message(WallMs(now), alerts)?;
        let key = |alert: &Alert| (alert.rule, alert.subject.clone());
        let alerts = alerts.iter().map(|it| (key(it), it.clone())).collect();
        *webhook.sent.lock() = Sent { at_ms: now, alerts, has_failed: false };
        Some(message)
    }

    #[test]
    fn a_webhook_gets_changes() {
        let webhook = Webhook::new("http://a/hook", vec![("node", "1".to_owned())]).unwrap();
        assert_eq!(delivered(&webhook, 1, &[]), None);
        let first = delivered(&webhook, 1, &[alert("a")]).unwrap();
        assert_eq!(
            (&first["status"], &first["alerts"][0]["labels"]["node"]),
            (&json!("firing"), &json!("1"))
        );
        let one = &first["alerts"][0];
        assert_eq!(one["endsAt"], NO_END);
        assert!(
            one["generatorURL"].is_string() && one["fingerprint"].as_str().unwrap().len() == 16
        );
        assert_eq!(first["groupKey"], r#"{}:{node="1"}"#);
        assert_eq!(
            (&first["groupLabels"]["node"], &first["truncatedAlerts"]),
            (&json!("1"), &json!(0))
        );
        assert_eq!(delivered(&webhook, 1 + REPEAT_MS, &[alert("a")]), None);
        let last = delivered(&webhook, 86_400_000, &[]).unwrap();
        assert_eq!(last["alerts"][0]["endsAt"], "1970-01-02T00:00:00.000Z");
        assert_eq!(last["status"], "resolved");
        assert_eq!(delivered(&webhook, 86_400_000, &[]), None);
    }

    #[test]
    fn alertmanager_gets_repetitions() {
        let webhook = Webhook::new("https://a:9093/api/v2/alerts", Vec::new()).unwrap();
        assert_eq!(
            delivered(&webhook, REPEAT_MS, &[alert("a")]).unwrap().as_array().unwrap().len(),
            1
        );
        assert_eq!(delivered(&webhook, REPEAT_MS + 1, &[alert("a")]), None);
        assert!(delivered(&webhook, 2 * REPEAT_MS, &[alert("a")]).is_some());
        let both = delivered(&webhook, 2 * REPEAT_MS, &[alert("b")]).unwrap();
        assert!(both[0].get("endsAt").is_none() && both[1].get("endsAt").is_some());
        assert!(Webhook::new("a:9093", Vec::new()).is_err());
    }
}
