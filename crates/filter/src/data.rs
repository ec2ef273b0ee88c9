//! What a term sees of a key or a value: plain bytes, data with a schema as JSON, or a number of Java's serializers.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use kalda_records::RecordView;
use kalda_schemas::{Absence, Catalog, Framed, LIKELY_IDS, Schema, SchemaId, Side};

use crate::equality::{Equality, Found};
use crate::java;
use crate::json_term::JsonTerm;

/// A record, wherever it was read.
pub trait Record {
    /// In milliseconds.
    fn timestamp(&self) -> i64;
    /// The key or the value, unless it is null.
    fn data(&self, side: Side) -> Option<&[u8]>;
    /// Names and values. A null value is empty.
    fn header_pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])>;
}

impl Record for RecordView<'_> {
    fn timestamp(&self) -> i64 {
        self.timestamp
    }

    fn data(&self, side: Side) -> Option<&[u8]> {
        if side == Side::Key { self.key } else { self.value }
    }

    fn header_pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.headers().map_while(Result::ok).map(|it| (it.key, it.value.unwrap_or_default()))
    }
}

/// Whether a record matches depends on a schema that the catalog lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NoSchema {
    /// The id in the record. `None` stands for the versions of the subject of the keys.
    pub id: Option<SchemaId>,
    /// Why it is lacking.
    pub absence: Absence,
}

impl fmt::Display for NoSchema {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Some(id) => write!(out, "the schema {id}"),
            None => out.write_str("the versions of the key's schema"),
        }
    }
}

/// Whether a test applies. `None` if it cannot be evaluated with any schema.
pub(crate) type Applies = Result<Option<bool>, NoSchema>;

/// A key or a value that is not null.
pub(crate) struct Data<'a> {
    pub(crate) bytes: &'a [u8],
    side: Side,
    framed: Option<Framed<'a>>,
    form: Form<'a>,
    /// That of a decoded form, if it was needed.
    schema: Option<Arc<Schema>>,
    /// A larger text is not parsed.
    json_bytes_max: usize,
}

enum Form<'a> {
    /// Without a schema.
    Plain,
    /// With a schema, as JSON.
    Decoded(Cow<'a, str>),
    /// It begins like data with a schema, but fits none.
    Unfit,
    Lacking(NoSchema),
}

fn framed<'a>(record: &'a impl Record, side: Side, bytes: &'a [u8]) -> Option<Framed<'a>> {
    let header = record.header_pairs().filter(|(name, _)| *name == side.header()).last();
    Framed::read(bytes, header.map(|(_, value)| value))
}

/// Whether a look at one field shows that the term does not apply. That saves decoding most records of a search.
pub(crate) fn rules_out(
    record: &impl Record,
    side: Side,
    term: &JsonTerm,
    catalog: &dyn Catalog,
) -> Option<bool> {
    let bytes = record.data(side).filter(|_| !term.path.is_root())?;
    match framed(record, side, bytes) {
        None => Some(!term.may_match(bytes)),
        // Only the whole text shows whether this is JSON.
        Some(Framed { data: [b'{' | b'[', ..], .. }) => None,
        Some(Framed { id, position, data }) => {
            let field = catalog.find(id, side).ok()?.show_field(
                position,
                data,
                term.path.first_field()?,
            )?;
            term.matches(&field).map(|is_match| !is_match)
        }
    }
}

impl<'a> Data<'a> {
    pub(crate) fn of(
        record: &'a impl Record,
        side: Side,
        catalog: &dyn Catalog,
        json_bytes_max: usize,
    ) -> Option<Self> {
        let bytes = record.data(side)?;
        let framed = framed(record, side, bytes);
        let mut data =
            Self { bytes, side, framed, form: Form::Plain, schema: None, json_bytes_max };
        let Some(framed) = framed else {
            return Some(data);
        };
        // An object or an array of JSON Schema needs no registry. Avro and Protobuf read `{` and `[` as negative.
        if let [b'{' | b'[', ..] = framed.data
            && let Some(text) = kalda_json::utf8(framed.data)
            && text.len() <= json_bytes_max
            && kalda_json::is_valid(text)
        {
            return Some(Self { form: Form::Decoded(text.into()), ..data });
        }
        data.form = match (catalog.find(framed.id, side), framed.id) {
            (Ok(schema), _) => data
                .schema
                .insert(schema)
                .show(framed.position, framed.data)
                .map_or(Form::Unfit, |json| Form::Decoded(json.into())),
            (Err(Absence::Unregistered), SchemaId::Number(id)) if !LIKELY_IDS.contains(&id) => {
                Form::Unfit
            }
            (Err(absence), id) => Form::Lacking(NoSchema { id: Some(id), absence }),
        };
        Some(data)
    }

    /// Whether this is what a user has named.
    pub(crate) fn is(
        &self,
        wanted: &Equality,
        is_of_number: bool,
        catalog: &dyn Catalog,
    ) -> Applies {
        let (named, side) = (&wanted.named, self.side);
        let (Form::Decoded(_), Some(framed)) = (&self.form, self.framed) else {
            let tape = named.json_of(self.bytes).filter(|_| !named.is_text_of(self.bytes));
            return match (tape, &self.form) {
                (Some(tape), Form::Plain) => {
                    let found = Found { json: tape.root(), side, schema: None, type_name: "" };
                    wanted.holds(found, catalog).map(Some)
                }
                _ => self.test_text(is_of_number, |bytes| named.is_text_of(bytes)),
            };
        };
        let Some(tape) = self.json().and_then(|json| kalda_json::borrow(json).ok()) else {
            return Ok(None);
        };
        // JSON needs its schema only for the defaults.
        let for_defaults =
            || named.overlaps(tape.root()).then(|| catalog.find(framed.id, side).ok());
        let schema = self.schema.clone().or_else(|| for_defaults().flatten());
        let type_name =
            self.schema.as_ref().map_or("", |it| it.type_name(framed.position, framed.data));
        let found = Found { json: tape.root(), side, schema: schema.as_ref(), type_name };
        wanted.holds(found, catalog).map(Some)
    }

    /// Tests the text that a user sees. `is_of_number` says that the test looks for a number.
    pub(crate) fn test_text(&self, is_of_number: bool, test: impl Fn(&[u8]) -> bool) -> Applies {
        if let Form::Decoded(json) = &self.form {
            // A string has no quotation marks.
            let string =
                json.starts_with('"').then(|| kalda_json::borrow(self.json()?).ok()).flatten();
            return Ok(Some(test(
                string.as_ref().and_then(|tape| tape.root().as_str()).unwrap_or(json).as_bytes(),
            )));
        }
        // Avro and Protobuf store their strings as they are.
        if test(self.bytes) {
            return Ok(Some(true));
        }
        match (&self.form, self.number()) {
            (Form::Lacking(lack), _) if !is_of_number => Err(*lack),
            (_, Some(number)) => Ok(Some(test(number.as_bytes()))),
            (Form::Plain, None) => Ok(Some(false)),
            (Form::Lacking(lack), None) => Err(*lack),
            (Form::Decoded(_) | Form::Unfit, None) => Ok(None),
        }
    }

    /// Tests the JSON that a user sees. `is_of_number` says that the test compares all of it with a number.
    pub(crate) fn test_json(
        &self,
        is_of_number: bool,
        test: impl Fn(&str) -> Option<bool>,
    ) -> Applies {
        let number = is_of_number.then(|| self.number()).flatten();
        match (&self.form, number) {
            (_, Some(number)) => Ok(test(&number)),
            (Form::Lacking(lack), None) => Err(*lack),
            (Form::Plain | Form::Decoded(_) | Form::Unfit, None) => Ok(self.json().and_then(test)),
        }
    }

    /// Whether `LongSerializer` writes these bytes for the number. They can fit a schema or be a `Double` by chance.
    pub(crate) fn is_long(&self, number: i64) -> bool {
        self.bytes == number.to_be_bytes() && !java::reads_as_text(self.bytes)
    }

    /// The text that may be JSON.
    fn json(&self) -> Option<&str> {
        let text = match &self.form {
            Form::Plain => kalda_json::utf8(self.bytes)?,
            Form::Decoded(json) => json,
            Form::Unfit | Form::Lacking(_) => return None,
        };
        (text.len() <= self.json_bytes_max).then_some(text)
    }

    /// The digits of one of Java's numbers, if the bytes cannot be anything else.
    fn number(&self) -> Option<String> {
        let may_have_schema = matches!(
            self.form,
            Form::Decoded(_) | Form::Lacking(NoSchema { absence: Absence::Unavailable, .. })
        );
        java::number(self.bytes).filter(|_| !may_have_schema)
    }
}
