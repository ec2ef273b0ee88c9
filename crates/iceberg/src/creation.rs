//! Creates a table.

use kalda_client::Client;
use kalda_extensions::tables::Rows;
use kalda_model::Tree as _;
use serde_json::json;

use crate::catalog::directory;
use crate::head::Own;
use crate::metadata::Properties;
use crate::reading::Logs;
use crate::schema::Schema;
use crate::state::{self, FIRST_COMPACTED, FIRST_ENDS, Offsets};
use crate::warehouse::{Table, missing};
use crate::{Error, Listed, Result, Warehouse, Wish, compaction, rebuild};

pub(crate) async fn create<'a>(
    client: &Client,
    warehouse: &'a Warehouse,
    wish: &Wish,
    logs: &Logs,
) -> Result<Table<'a>> {
    let name = wish.settings.name.clone();

    let end = format!("/{}", directory(&name));
    if let Some(location) = wish.locations.iter().find(|it| it.ends_with(&end)) {
        return Err(missing(location, &wish.source));
    }
    tracing::info!(
        "there is no table {name}; it begins with the records that {} has now",
        wish.topic
    );
    let listed =
        Listed { name: name.clone(), topic: wish.topic.clone(), source: wish.source.clone() };
    warehouse.mark(&listed).await?;
    warehouse.check_is_exclusive(&listed).await?;
    let own = Own::of(wish);
    let (schema, _) = Schema::default().with(own.fields()).map_err(Error::Paused)?;
    let mut properties = state::of_new(wish, logs);
    properties.extend(beginning(client, wish, logs).await?);
    properties.extend(rebuild::of_new(wish));
    let base = warehouse.hadoop_url.as_deref();
    let location = warehouse.url_like(base.unwrap_or_default(), &directory(&name));
    let version = warehouse.create(&name, location, &schema, properties).await?;
    Ok(warehouse.table(name, version))
}

/// The properties that say what compaction may have removed before the table reads its first record.
pub(crate) async fn beginning(client: &Client, wish: &Wish, logs: &Logs) -> Result<Properties> {
    let ends = Offsets::of(logs.iter().map(|(at, log)| (at.partition, log.end)));
    let mut properties = Properties::from([(FIRST_ENDS.to_owned(), json!(ends).to_string())]);
    if wish.settings.rows == Rows::Latest {
        let mut compacted = Offsets::of(ends.keys().map(|it| (*it, 0)));
        compacted.extend(compaction::ends(client, &wish.source, &ends).await?);
        properties.insert(FIRST_COMPACTED.to_owned(), json!(compacted).to_string());
    }
    Ok(properties)
}
