//! Enforces the operator's rules for topics, in each request that creates or changes one.
//!
//! For each limit, the longest suffix that has it decides, or else the longest prefix. A suffix is written as `*-end`.
//! The totals of all prefixes of a name hold.
//! A topic that breaks a rule can still change in other ways, and can move toward the allowed range.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use kalda_extensions::settings::TOPIC_RULE;
use kalda_metadata::config::topic_key;
use kalda_metadata::topic_rules::{
    MAX_PARTITIONS, MAX_TOPICS, NAMES, PARTITIONS, REPLICAS, TopicRule,
};
use kalda_metadata::{ConfigMap, ConfigResource, TopicImage, VIEW_SOURCE, shrink};
use kalda_model::{Tree as _, validate_topic_name};
use kalda_protocol::ErrorCode;

use crate::{Controller, Refusal};

/// The rules during one request.
pub(crate) struct Policy<'a> {
    controller: Controller<'a>,
    /// The texts by the name of their setting. `None` if there is no rule.
    texts: Option<&'a ConfigMap>,
    /// The rules that the request has needed, by their prefix.
    parsed: BTreeMap<String, Rc<TopicRule>>,
    /// The topics and the partitions of a prefix, with those that the request has added.
    totals: BTreeMap<String, [usize; 2]>,
}

/// The rules for one name with their prefixes or suffixes, in the order in which they decide.
type Rules = Vec<(String, Rc<TopicRule>)>;

impl<'a> Policy<'a> {
    pub(crate) fn of(controller: &Controller<'a>) -> Self {
        let all = controller.image.configs.of(&ConfigResource::broker_default()).map(|it| &**it);
        let texts = all.filter(|all| all.keys().any(|name| name.starts_with(TOPIC_RULE)));
        Self { texts, ..Self::none(controller) }
    }

    /// For a topic that the controller makes for its own work.
    pub(crate) fn none(controller: &Controller<'a>) -> Self {
        Self {
            controller: *controller,
            texts: None,
            parsed: BTreeMap::new(),
            totals: BTreeMap::new(),
        }
    }

    /// Checks a new topic, and counts it.
    pub(crate) fn admit(
        &mut self,
        name: &str,
        [partitions, replicas]: [usize; 2],
        settings: &ConfigMap,
    ) -> Result<(), Refusal> {
        let rules = self.rules(name)?;
        check(&rules, name, NAMES, (None, name))?;
        // A view has the size and the settings of its source.
        if !settings.contains_key(VIEW_SOURCE) {
            check(&rules, name, PARTITIONS, (None, &partitions.to_string()))?;
            check(&rules, name, REPLICAS, (None, &replicas.to_string()))?;
            self.check_settings(name, replicas, None, settings)?;
        }
        self.add(&[(name, [1, partitions])])
    }

    /// Checks another number of partitions for a topic and its views, and counts more of them.
    pub(crate) fn resize(&mut self, topic: &TopicImage, count: usize) -> Result<(), Refusal> {
        self.check_change(&topic.name, PARTITIONS, [topic.partitions.len(), count])?;
        let views = self.controller.image.views_of(&topic.name).map(|view| &*view.name);
        let more = [0, count.saturating_sub(topic.partitions.len())];
        self.add(&Vec::from_iter(views.chain([&*topic.name]).map(|name| (name, more))))
    }

    /// Checks the change of a number from the first value to the second.
    pub(crate) fn check_change(
        &mut self,
        name: &str,
        limit: &str,
        numbers: [usize; 2],
    ) -> Result<(), Refusal> {
        let [old, new] = numbers.map(|number| number.to_string());
        check(&self.rules(name)?, name, limit, (Some(&old), &new))
    }

    /// Checks the values that would be in effect, so also the defaults.
    pub(crate) fn check_settings(
        &mut self,
        name: &str,
        replicas: usize,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        let rules = self.rules(name)?;
        for setting in BTreeSet::of(rules.iter().flat_map(|(_, rule)| rule.settings())) {
            let old = old.map(|old| self.in_effect(setting, old, replicas));
            check(
                &rules,
                name,
                setting,
                (old.as_deref(), &self.in_effect(setting, new, replicas)),
            )?;
        }
        Ok(())
    }

    fn in_effect(&self, setting: &str, own: &ConfigMap, replicas: usize) -> String {
        let sources = self.controller.sources();
        let value =
            topic_key(setting).and_then(|key| sources.topic_with(key, Some(own), replicas).value);
        match setting.strip_prefix("local.") {
            // The local retention is then that of the whole log.
            Some(whole) if value.as_deref().map(str::trim) == Some("-2") => {
                self.in_effect(whole, own, replicas)
            }
            _ => value.unwrap_or_default(),
        }
    }

    /// Adds topics and partitions to the totals: all of them, or none.
    fn add(&mut self, additions: &[(&str, [usize; 2])]) -> Result<(), Refusal> {
        let mut changed = BTreeMap::new();
        for (name, more) in additions {
            for rule in self.rules(name)?.into_iter().filter(|(_, rule)| has_total(rule)) {
                let totals =
                    changed.entry(rule.0.clone()).or_insert_with(|| self.totals_of(&rule.0));
                for ((limit, total), more) in
                    [MAX_TOPICS, MAX_PARTITIONS].into_iter().zip(totals).zip(more)
                {
                    let old = total.to_string();
                    *total += more;
                    check(
                        std::slice::from_ref(&rule),
                        name,
                        limit,
                        (Some(&old), &total.to_string()),
                    )?;
                }
            }
        }
        self.totals.extend(changed);
        Ok(())
    }

    fn totals_of(&mut self, prefix: &str) -> [usize; 2] {
        if !self.totals.contains_key(prefix) {
            let image = self.controller.image;
            let is_counted = |name: &str| {
                !self.controller.is_internal(name) && shrink::lease_of(image, name).is_none()
            };
            let own = image.topics.beginning_with(prefix).filter(|it| is_counted(&it.name));
            let totals = own.fold([0, 0], |[topics, partitions], it| {
                [topics + 1, partitions + it.partitions.len()]
            });
            self.totals.insert(prefix.to_owned(), totals);
        }
        self.totals[prefix]
    }

    fn rules(&mut self, name: &str) -> Result<Rules, Refusal> {
        let Some(texts) = self.texts.filter(|_| !self.controller.is_internal(name)) else {
            return Ok(Rules::new());
        };
        let suffixes =
            (0..name.len()).filter_map(|at| Some(format!("{TOPIC_RULE}*{}", name.get(at..)?)));
        let prefixes = (0..=name.len())
            .rev()
            .filter_map(|at| Some(format!("{TOPIC_RULE}{}", name.get(..at)?)));
        let mut rules = Rules::new();
        for (setting, text) in suffixes.chain(prefixes).filter_map(|it| texts.get_key_value(&it)) {
            let prefix = &setting[TOPIC_RULE.len()..];
            if !self.parsed.contains_key(prefix) {
                // Another release may have stored it. A rule that cannot be read must not let everything pass.
                let rule = text.parse().map_err(|why| {
                    violation(format!("The setting {setting} is invalid: {why}."))
                })?;
                self.parsed.insert(prefix.to_owned(), Rc::new(rule));
            }
            rules.push((prefix.to_owned(), Rc::clone(&self.parsed[prefix])));
        }
        Ok(rules)
    }
}

/// Checks a value against the first rule that has the limit.
fn check(
    rules: &[(String, Rc<TopicRule>)],
    topic: &str,
    limit: &str,
    (old, new): (Option<&str>, &str),
) -> Result<(), Refusal> {
    let found = rules.iter().find_map(|(prefix, rule)| Some((prefix, rule.limit(limit)?)));
    let Some((prefix, (allowed, text))) = found else { return Ok(()) };
    let distance = allowed.distance(limit, new);
    if distance == 0.0
        || old.is_some_and(|old| old == new || distance < allowed.distance(limit, old))
    {
        return Ok(());
    }
    let problem = match limit {
        NAMES => format!("The name {topic} is not allowed"),
        MAX_TOPICS => format!("With {topic} there would be {new} topics"),
        MAX_PARTITIONS => format!("With {topic} there would be {new} partitions"),
        _ => format!("{topic} would have {limit}={new}"),
    };
    let whose = match prefix.strip_prefix('*') {
        Some(suffix) => format!("the suffix '{suffix}'"),
        None if prefix.is_empty() => "all topics".to_owned(),
        None => format!("the prefix '{prefix}'"),
    };
    Err(violation(format!("{problem}: the rule for {whose} has {limit}={text}")))
}

/// Checks the setting of a rule before it is stored.
pub(crate) fn check_rule(resource: &ConfigResource, name: &str, text: &str) -> Result<(), Refusal> {
    let prefix = name.strip_prefix(TOPIC_RULE).unwrap_or(name);
    let suffix = prefix.strip_prefix('*').filter(|it| !it.is_empty());
    let checked = if !resource.name.is_empty() {
        Err("a rule is for the whole cluster, so set it for all brokers".to_owned())
    } else if validate_topic_name(&format!("{}x", suffix.unwrap_or(prefix))).is_err() {
        Err("no name of a topic can begin or end like this".to_owned())
    } else if i16::try_from(text.len()).is_err() {
        Err("it is too long".to_owned())
    } else {
        text.parse::<TopicRule>().and_then(|rule| match suffix.is_some() && has_total(&rule) {
            true => Err(format!("only a prefix can have {MAX_TOPICS} and {MAX_PARTITIONS}")),
            false => Ok(()),
        })
    };
    checked.map_err(|why| {
        Refusal::new(ErrorCode::InvalidConfig, format!("Invalid rule for '{prefix}': {why}"))
    })
}

fn has_total(rule: &TopicRule) -> bool {
    rule.limit(MAX_TOPICS).or(rule.limit(MAX_PARTITIONS)).is_some()
}

fn violation(text: String) -> Refusal {
    Refusal::new(ErrorCode::PolicyViolation, text)
}
