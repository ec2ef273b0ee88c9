//! Tells the schemas of a topic from those that its data only seems to name. Each registry gives out the same numbers,
//! and binary data also decodes with a wrong schema.

use kalda_schemas::SchemaId;

use super::{Encoded, Schema, SchemaError, Schemas, Side, Style, decode, percent};

impl Schemas {
    /// Whether the schema with this number is in the subject of the topic, or in one that is named after its record.
    ///
    /// # Errors
    /// The registry does not say.
    pub async fn is_of_topic(
        &self,
        (id, schema): (i32, &Schema),
        topic: &str,
        side: Side,
    ) -> Result<bool, SchemaError> {
        let own = format!("{topic}-{}", side.name());
        let path =
            format!("/schemas/ids/{id}/subjects?deleted=true&subject={}", percent::encode(&own));
        let (subjects, names) = (self.call(&path, None).await?, schema.record_names());
        let is_own = |subject: &str| {
            subject.rsplit(':').next() == Some(&own) || names.iter().any(|it| subject.ends_with(it))
        };
        Ok(subjects
            .as_array()
            .is_none_or(|all| all.iter().filter_map(|it| it.as_str()).any(is_own)))
    }

    /// The data as JSON, or `None` if it names no schema of its topic.
    ///
    /// # Errors
    /// The data does not fit its schema, or the registry does not return that.
    pub async fn read_own(&self, encoded: Encoded<'_>) -> Result<Option<String>, SchemaError> {
        let Some((used, framed)) = encoded.framed() else { return Ok(None) };
        self.forget_failures();
        self.load([encoded].into_iter()).await;
        let loaded = self.cache.lock().readers.get(&used).cloned();
        let schema = match loaded {
            Some(Ok(schema)) => schema,
            Some(Err((_, error))) if error.is_absence() => return Ok(None),
            Some(Err((_, error))) => return Err(error),
            None => self.reader(&used).await?,
        };
        if let SchemaId::Number(id) = used.0
            && !self.cache.lock().own.contains(&used)
        {
            if !self.is_of_topic((id, &schema), &used.1, used.2).await? {
                return Ok(None);
            }
            self.cache.lock().own.insert(used);
        }
        Ok(Some(decode(&schema, framed, Style::Readable).map_err(SchemaError::unfit)?.json))
    }
}
