//! Checks of settings that name a class, or that must fit together.

use std::collections::BTreeMap;

use kalda_metadata::config::{broker_key, listener_key};

use super::BrokerConfig;
use super::listeners::parse_protocol_map;
use super::static_config::nearest;
use crate::config::settings::RACK_AWARE_SELECTOR;

/// Checks everything that a single value does not show.
pub(super) fn check(values: &BTreeMap<String, String>) -> Result<(), String> {
    check_selector(values)?;
    check_assignors(values)?;
    check_group_times(values)
}

/// Texts about settings `listener.name.….…` that protect nothing, because the name of the listener or of the
/// setting is misspelt. Kafka ignores them.
pub(super) fn useless_listener_settings(config: &BrokerConfig) -> impl Iterator<Item = String> {
    let map = config.values.get("listener.security.protocol.map");
    let mut listeners: Vec<String> =
        map.map(|map| parse_protocol_map(map)).unwrap_or_default().into_keys().collect();
    listeners.extend(config.listeners.iter().map(|listener| listener.name.clone()));
    listeners.extend(config.quorum.listener_names.iter().cloned());
    listeners.push(config.inter_broker_listener.clone());
    let names = config.listener_values.keys();
    names.filter_map(move |name| {
        let full_name = format!("listener.name.{name}");
        let (listener, setting) = name.split_once('.')?;
        if !listeners.contains(&listener.to_ascii_uppercase()) {
            return Some(format!("`{full_name}` has no effect, because no listener has this name"));
        }
        if listener.chars().any(char::is_uppercase) {
            let right = format!("listener.name.{}.{setting}", listener.to_ascii_lowercase());
            return Some(format!("`{full_name}` has no effect; did you mean `{right}`?"));
        }
        if listener_key(&full_name).is_some() {
            return None;
        }
        let similar = nearest(setting).or_else(|| nearest(setting.split_once('.')?.1))?;
        Some(format!("`{full_name}` has no effect; did you mean `{}`?", similar.name))
    })
}

/// Plugins are not supported, so only the built-in selector is valid.
fn check_selector(values: &BTreeMap<String, String>) -> Result<(), String> {
    let class = values.get("replica.selector.class").map_or("", |class| class.trim());
    if class.is_empty() || class == RACK_AWARE_SELECTOR {
        return Ok(());
    }
    Err(format!(
        "replica.selector.class: `{class}` is not known; leave it empty, so that consumers read from leaders, or set {RACK_AWARE_SELECTOR}"
    ))
}

/// Plugins are not supported, so only the built-in assignors are valid.
fn check_assignors(values: &BTreeMap<String, String>) -> Result<(), String> {
    let check = |key: &str, is_known: fn(&str) -> bool, all: &str| {
        let entries = values.get(key).into_iter().flat_map(|listed| listed.split(','));
        match entries.map(str::trim).find(|entry| !is_known(entry)) {
            Some(unknown) => Err(format!("{key}: `{unknown}` is not known; Kalda has {all}")),
            None => Ok(()),
        }
    };
    let is_consumer_assignor = |entry: &str| kalda_coordinator::assignor(entry).is_some();
    check("group.consumer.assignors", is_consumer_assignor, "uniform and range")?;
    check("group.share.assignors", kalda_coordinator::is_share_assignor, "simple")?;
    check("group.streams.assignors", kalda_coordinator::is_streams_assignor, "sticky")?;
    Ok(())
}

/// The default times of groups must be within the allowed range, like in Kafka.
fn check_group_times(values: &BTreeMap<String, String>) -> Result<(), String> {
    const TIMES: [&str; 3] =
        ["assignment.interval.ms", "heartbeat.interval.ms", "session.timeout.ms"];
    let kinds = ["consumer", "share", "streams"].into_iter();
    for (kind, rest) in kinds.flat_map(|kind| TIMES.map(|rest| (kind, rest))) {
        let key = |end: &str| format!("group.{kind}.{end}{rest}");
        let number = |name: &str| -> Option<i64> {
            let default = broker_key(name)?.default;
            values.get(name).map(String::as_str).or(default)?.trim().parse().ok()
        };
        for (small, large) in [("min.", "max."), ("min.", ""), ("", "max.")] {
            let (small, large) = (key(small), key(large));
            if number(&small) <= number(&large) {
                continue;
            }
            let (name, relation, other) = match large.contains("max") && !small.contains("min") {
                true => (small, "less", large),
                false => (large, "greater", small),
            };
            return Err(format!("{name} must be {relation} than or equal to {other}"));
        }
    }
    Ok(())
}
