//! DescribeClientQuotas (key 48, v0–1, KIP-546): the quotas in the metadata that match a filter.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};

use crate::requests::dispatch::{Handle, RequestContext};

/// The entity types with quotas.
const KINDS: [&str; 3] = ["user", "client-id", "ip"];

/// The entity of a quota: a name for each type, `None` for the type's default.
type Entity<'a> = BTreeMap<&'a str, Option<&'a str>>;

/// The names of a type that match.
enum NameFilter<'a> {
    Exact(Option<&'a str>),
    Any,
}

impl Handle for DescribeClientQuotasRequest {
    async fn handle(self, cx: &RequestContext) -> DescribeClientQuotasResponse {
        let described = filter(&self.components)
            .map(|filter| matching(&cx.broker.node.image(), &filter, self.strict));
        let (error, error_message, entries) = match described {
            Ok(entries) => (ErrorCode::None, None, Some(entries)),
            Err((error, text)) => (error, Some(text), None),
        };
        DescribeClientQuotasResponse {
            error_code: error.code(),
            error_message,
            entries,
            ..DescribeClientQuotasResponse::default()
        }
    }
}

fn filter(
    components: &[ComponentData],
) -> Result<BTreeMap<&str, NameFilter<'_>>, (ErrorCode, String)> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    let mut filter = BTreeMap::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return invalid("Invalid empty entity type.".to_owned());
        }
        if !KINDS.contains(&kind) {
            let text = format!("Unsupported entity type {kind}");
            return Err((ErrorCode::UnsupportedVersion, text));
        }
        let wanted = match (component.match_type, component.r#match.as_deref()) {
            (0, Some(name)) => NameFilter::Exact(Some(name)),
            (1, None) => NameFilter::Exact(None),
            (2, None) => NameFilter::Any,
            (0..=2, _) => {
                return invalid(format!("The match type and the match of {kind} contradict."));
            }
            (other, _) => return invalid(format!("Unknown match type {other}")),
        };
        if filter.insert(kind, wanted).is_some() {
            return invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
    }
    if filter.contains_key("ip") && filter.len() > 1 {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.".to_owned(),
        );
    }
    Ok(filter)
}

fn matching(
    image: &Image,
    filter: &BTreeMap<&str, NameFilter<'_>>,
    is_strict: bool,
) -> Vec<EntryData> {
    let mut found: BTreeMap<Entity<'_>, Vec<ValueData>> = BTreeMap::new();
    for quota in image.client_quotas() {
        let parts = quota.entity.iter();
        let entity: Entity<'_> = parts
            .map(|part| (part.entity_type.as_str(), part.entity_name.as_deref()))
            .collect_tree();
        let is_match = filter.iter().all(|(kind, wanted)| match (entity.get(kind), wanted) {
            (Some(name), NameFilter::Exact(wanted)) => name == wanted,
            (name, NameFilter::Any) => name.is_some(),
            (None, _) => false,
        });
        if is_match && (!is_strict || entity.len() == filter.len()) {
            let value = ValueData { key: quota.key.clone(), value: quota.value };
            found.entry(entity).or_default().push(value);
        }
    }
    let entries = found.into_iter().map(|(entity, values)| {
        let entity = entity.into_iter().map(|(kind, name)| EntityData {
            entity_type: kind.to_owned(),
            entity_name: name.map(str::to_owned),
        });
        EntryData { entity: entity.collect(), values }
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use kalda_metadata::Delta;
    use kalda_model::{LeaderEpoch, Offset};
    use kalda_protocol::stored::metadata::{
        ClientQuotaRecord, EntityData as StoredEntity, MetadataRecord,
    };

    use super::*;

    /// Applies a filter of `type=name`, `type=<default>` and `type`. Returns the matching entities.
    fn found(components: &[&str], is_strict: bool) -> Result<Vec<String>, ErrorCode> {
        let mut delta = Delta::new(&Image::default());
        for entity in ["user=a", "user=a client-id=b", "user=a client-id=", "client-id=b", "ip="] {
            let parts = entity.split(' ').map(|part| part.split_once('=').unwrap());
            let parts = parts.map(|(kind, name)| StoredEntity {
                entity_type: kind.to_owned(),
                entity_name: (!name.is_empty()).then(|| name.to_owned()),
            });
            let record = ClientQuotaRecord {
                entity: parts.collect(),
                key: "producer_byte_rate".to_owned(),
                value: 1.0,
                remove: false,
            };
            delta.replay(&MetadataRecord::ClientQuota(record)).unwrap();
        }
        let image = delta.finish(Offset(5), LeaderEpoch(1)).0;
        let component = |text: &&str| {
            let (entity_type, named) = match text.split_once('=') {
                Some((kind, name)) => (kind, Some(name)),
                None => (*text, None),
            };
            let (match_type, name) = match named {
                Some("<default>") => (1, None),
                Some(name) => (0, Some(name.to_owned())),
                None => (2, None),
            };
            ComponentData { entity_type: entity_type.to_owned(), match_type, r#match: name }
        };
        let components: Vec<_> = components.iter().map(component).collect();
        let filter = filter(&components).map_err(|(error, _)| error)?;
        let text = |entry: &EntryData| {
            let parts = entry.entity.iter();
            let name = |part: &EntityData| part.entity_name.clone().unwrap_or_default();
            let parts: Vec<_> =
                parts.map(|part| format!("{}={}", part.entity_type, name(part))).collect();
            parts.join(" ")
        };
        Ok(matching(&image, &filter, is_strict).iter().map(text).collect())
    }

    #[test]
    fn filters_match_as_in_kafka() {
        assert_eq!(found(&[], false).unwrap().len(), 5);
        assert_eq!(found(&["user=a"], true).unwrap(), ["user=a"]);
        let of_user = found(&["user=a"], false).unwrap();
        assert_eq!(of_user, ["client-id= user=a", "client-id=b user=a", "user=a"]);
        assert_eq!(found(&["client-id=<default>"], false).unwrap(), ["client-id= user=a"]);
        assert_eq!(found(&["client-id"], true).unwrap(), ["client-id=b"]);
        assert_eq!(found(&["planet"], false), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(found(&["ip", "user"], false), Err(ErrorCode::InvalidRequest));
        assert_eq!(found(&["user", "user=a"], false), Err(ErrorCode::InvalidRequest));
    }
}
