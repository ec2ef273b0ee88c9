//! Refuses a change of broker settings that would not take effect. The controller cannot know: it has neither the
//! file of a broker, nor its ports and key stores.

use std::sync::Arc;

use kalda_metadata::config::{
    ConfigKey, OnlyAtStart, broker_key, custom_key, listener_key, listener_store_key,
    only_at_start, topic_rule_key,
};
use kalda_metadata::{ConfigMap, ConfigResource, ResourceType};
use kalda_model::CollectTree as _;

use crate::cluster::Cluster;
use crate::cluster::security::{ListenerKind, reload};
use crate::config::misspelt::Misspelt;
use crate::config::settings::DynamicSettings;
use crate::config::{cordoned, dynamic_listeners, relations};
use crate::node::Node;
use crate::requests::console;
use crate::requests::dispatch::RequestContext;

/// The dynamic settings of the broker with this id, or the defaults of all brokers.
pub(crate) fn stored(node: &Node, broker: &str) -> ConfigMap {
    let resource = ConfigResource { kind: ResourceType::Broker, name: broker.into() };
    ConfigMap::clone(&node.image().configs.of(&resource).cloned().unwrap_or_default())
}

/// `after` is what [`stored`] would return after the change.
pub(crate) async fn check(
    cx: &RequestContext,
    broker: &str,
    after: ConfigMap,
) -> Result<(), String> {
    // The broker that forwards a request has checked it.
    if cx.place == ListenerKind::Envelopes {
        return Ok(());
    }
    let (cluster, node) = (&cx.broker.cluster, &cx.broker.node);
    let (before, is_own) = (stored(node, broker), broker == node.id.to_string());
    let is_changed = |name: &str| before.get(name) != after.get(name);
    for (name, value) in after.iter().filter(|(name, _)| is_changed(name)) {
        check_value(node, name, value)?;
        if is_own && name == cordoned::KEY {
            cordoned::check(value, &node.config.log_dirs)?;
        } else if !is_own && dynamic_listeners::KEYS.contains(&&**name) {
            return Err(format!("{name} can only be set for one broker, and through that broker."));
        }
    }
    check_relations(node, broker, [&before, &after])?;
    let has_listeners = dynamic_listeners::KEYS.into_iter().any(is_changed);
    let mut names = before.keys().chain(after.keys());
    let has_stores = names.any(|name| listener_store_key(name).is_some() && is_changed(name));
    if !is_own || !has_listeners && !has_stores {
        return Ok(());
    }
    let cluster = Arc::clone(cluster);
    let load = move || {
        if has_stores {
            reload::check(&cluster, &after)?;
        }
        if has_listeners { check_listeners(&cluster, &after) } else { Ok(()) }
    };
    node.aside("kalda-settings", load).await.map_err(|error| error.to_string())?
}

/// Refuses only new faults, so that a stored one blocks no other change.
fn check_relations(node: &Node, broker: &str, dynamic: [&ConfigMap; 2]) -> Result<(), String> {
    let mut inherited = node.config.values.clone();
    if !broker.is_empty() {
        inherited.extend(stored(node, ""));
    }
    let [before, after] = dynamic.map(|own| {
        relations::faults(&inherited.clone().into_iter().chain(own.clone()).collect_tree())
    });
    after.into_iter().find(|fault| !before.contains(fault)).map_or(Ok(()), Err)
}

fn check_value(node: &Node, name: &str, value: &str) -> Result<(), String> {
    let key = broker_key(name);
    if custom_key(name).is_some() && topic_rule_key(name).is_none() && only_at_start(name).is_none()
    {
        Misspelt::setting(name, None).judge(value).map_err(|refusal| refusal.0)?;
    }
    let is_limit =
        |key: &ConfigKey| ["max.connections", "max.connection.creation.rate"].contains(&key.name);
    if key.or_else(|| listener_key(name)).is_some_and(is_limit) && value.trim().parse() == Ok(0) {
        return Err(format!("Invalid {name} 0: no client could connect to change it back."));
    }
    if only_at_start(name) == Some(OnlyAtStart::Refused) {
        // A comparison must not reveal a password.
        let shown = key.filter(|key| !key.is_sensitive());
        let in_use = shown.and_then(|key| node.config_sources(&node.image()).broker(key).value);
        if in_use.as_deref() != Some(value) {
            return Err(format!(
                "{name} cannot change while a node runs. Set it in the file of the node, and restart."
            ));
        }
    }
    // The controller has Kafka's errors for the other invalid values.
    if key.is_some_and(|key| key.validate(value).is_ok()) {
        DynamicSettings::read(&[(name.to_owned(), value.to_owned())].into())
            .map_err(|it| it.to_string())?;
    }
    Ok(())
}

fn check_listeners(cluster: &Cluster, own: &ConfigMap) -> Result<(), String> {
    let (config, all) = (&cluster.node.config, &cluster.listeners);
    let wanted = dynamic_listeners::wanted(config, own)?;
    let has_console = config.settings.metrics.listener.is_some()
        && config.settings.console.access != kalda_console::Access::None;
    let of_console = console::listener(config, &all.of_file).filter(|_| has_console);
    if let Some(needed) = of_console.filter(|it| !wanted.contains(&it.listener)) {
        return Err(format!(
            "The web console needs listener {} until a restart.",
            needed.listener.name
        ));
    }
    // They stay bound until the end, so that two new listeners cannot have one port.
    let mut sockets = Vec::new();
    for listener in
        wanted.iter().filter(|it| all.position(it).is_none_or(|index| all[index].is_closed()))
    {
        if all.position(listener).is_none() {
            cluster.load_listener(listener, own)?;
        }
        let bound = cluster.node.net.bind(&listener.host, listener.port, 1);
        sockets
            .push(bound.map_err(|error| {
                format!("Listener {} cannot be opened: {error}", listener.name)
            })?);
    }
    Ok(())
}
