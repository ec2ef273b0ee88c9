//! Avro data as JSON text.

use super::{Avro, Field, Kind};
use crate::json::Output;
use crate::limits::{DEPTH_MAX, OUTPUT_BYTES_MAX, Steps, VALUES_MAX};
use crate::{Style, json, varint};

impl Avro {
    /// The data as JSON; `None` if it does not fit the schema.
    pub(crate) fn to_json(&self, data: &[u8], style: Style) -> Option<String> {
        let mut rest = data;
        self.read_json(self.root, &mut rest, style).filter(|_| rest.is_empty())
    }

    /// The value at the beginning of `data`, which has the type `index`.
    pub(super) fn next_json(&self, index: usize, data: &mut &[u8]) -> Option<String> {
        self.read_json(index, data, Style::Readable)
    }

    /// An object with only this field of the record, or without any if the schema lacks it.
    pub(crate) fn show_field(&self, data: &[u8], name: &str) -> Option<String> {
        let Kind::Record(fields) = &self.types[self.root].kind else { return None };
        let Some(at) = fields.iter().position(|field| field.name == name) else {
            return Some("{}".to_owned());
        };
        let mut reader = Reader { is_skipping: true, ..self.reader(data, Style::Readable) };
        fields[..at].iter().try_for_each(|field| reader.value(field.index, 1))?;
        reader.is_skipping = false;
        reader.record(&fields[at..=at], 0)?;
        Some(reader.out.finish())
    }

    fn read_json(&self, index: usize, data: &mut &[u8], style: Style) -> Option<String> {
        let mut reader = self.reader(data, style);
        reader.value(index, 0)?;
        *data = &data[data.len() - reader.data.len()..];
        Some(reader.out.finish())
    }

    fn reader<'a>(&'a self, data: &'a [u8], style: Style) -> Reader<'a> {
        let (steps, out) = (Steps::default(), Output::for_data(data));
        Reader { schema: self, style, data, left: VALUES_MAX, steps, is_skipping: false, out }
    }
}

struct Reader<'a> {
    schema: &'a Avro,
    style: Style,
    data: &'a [u8],
    /// How many values may follow.
    left: usize,
    /// The work to find out which branches need their name.
    steps: Steps,
    /// Then it spends no work on the output.
    is_skipping: bool,
    out: Output,
}

impl<'a> Reader<'a> {
    fn value(&mut self, index: usize, depth: usize) -> Option<()> {
        self.left = self.left.checked_sub(1)?;
        if depth > DEPTH_MAX || self.out.0.len() > OUTPUT_BYTES_MAX {
            return None;
        }
        let schema = self.schema;
        match &schema.types[index].kind {
            Kind::Null => self.raw("null"),
            Kind::Boolean => match self.bytes(1)? {
                [0] => self.raw("false"),
                [1] => self.raw("true"),
                _ => return None,
            },
            Kind::Int | Kind::Long => {
                let number = self.integer()?;
                self.print(|out| out.integer(number));
            }
            Kind::Float => {
                let number = f32::from_le_bytes(self.bytes(4)?.try_into().ok()?);
                self.print(|out| out.float(number));
            }
            Kind::Double => {
                let number = f64::from_le_bytes(self.bytes(8)?.try_into().ok()?);
                self.print(|out| out.float(number));
            }
            Kind::Text => {
                let bytes = self.sized()?;
                self.text(bytes);
            }
            Kind::Bytes => {
                let bytes = self.sized()?;
                self.binary(index, bytes);
            }
            Kind::Fixed(size) => {
                let bytes = self.bytes(*size)?;
                self.binary(index, bytes);
            }
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get(usize::try_from(self.integer()?).ok()?)?;
                self.text(symbol.as_bytes());
            }
            Kind::Union(all) => {
                let at = usize::try_from(self.integer()?).ok()?;
                self.branch(all, at, depth + 1)?;
            }
            Kind::Array(items) => {
                self.blocks("[", "]", |reader| reader.value(*items, depth + 1))?;
            }
            Kind::Map(values) => self.blocks("{", "}", |reader| {
                let key = reader.sized()?;
                reader.text(key);
                reader.raw(":");
                reader.value(*values, depth + 1)
            })?,
            Kind::Record(fields) => self.record(fields, depth)?,
        }
        Some(())
    }

    fn binary(&mut self, index: usize, bytes: &[u8]) {
        match (self.style, self.schema.types[index].scale()) {
            (Style::Standard, _) => {
                self.text(bytes.iter().copied().map(char::from).collect::<String>().as_bytes())
            }
            (Style::Readable, Some(scale)) => {
                self.print(|out| out.raw(&json::decimal(bytes, scale)))
            }
            (Style::Readable, None) => self.print(|out| out.raw(&json::bytes(bytes))),
        }
    }

    /// The readable style names a branch only if its value alone would be encoded with another one.
    fn branch(&mut self, branches: &[usize], at: usize, depth: usize) -> Option<()> {
        let (schema, index, start) = (self.schema, *branches.get(at)?, self.out.0.len());
        let branch = &schema.types[index];
        self.value(index, depth)?;
        if self.is_skipping {
            return Some(());
        }
        let json = self.out.since(start);
        let is_rival = |it: &usize| {
            let other = &schema.types[*it];
            // A map or a record can look like the name of a branch with its value.
            let looks_named =
                json.strip_prefix("{\"").is_some_and(|it| it.starts_with(other.name()));
            looks_named || (*it != index && may_take(&other.kind, json))
        };
        let is_implied = match self.style {
            _ if matches!(branch.kind, Kind::Null) => true,
            Style::Standard => false,
            Style::Readable if !branches.iter().any(is_rival) => true,
            // When the steps are used up, each doubtful branch gets its name.
            Style::Readable => schema.branch_of(branches, json, &mut self.steps) == Some(at),
        };
        if !is_implied {
            let named = format!("{{{}:{json}}}", json::text(branch.name().as_bytes()));
            self.out.replace(start, &named);
        }
        Some(())
    }

    fn record(&mut self, fields: &[Field], depth: usize) -> Option<()> {
        self.raw("{");
        for (at, Field { name, index, .. }) in fields.iter().enumerate() {
            if at > 0 {
                self.raw(",");
            }
            self.text(name.as_bytes());
            self.raw(":");
            self.value(*index, depth + 1)?;
        }
        self.raw("}");
        Some(())
    }

    /// The elements of an array or a map, which come in blocks.
    fn blocks(
        &mut self,
        open: &str,
        close: &str,
        mut element: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.raw(open);
        let mut is_first = true;
        loop {
            let mut count = self.integer()?;
            if count < 0 {
                // Then the size of the block in bytes follows.
                (count, _) = (count.checked_neg()?, self.integer()?);
            }
            if count == 0 {
                break;
            }
            for _ in 0..count {
                if !std::mem::take(&mut is_first) {
                    self.raw(",");
                }
                element(self)?;
            }
        }
        self.raw(close);
        Some(())
    }

    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.data.split_at_checked(count)?;
        self.data = rest;
        Some(bytes)
    }

    #[inline]
    fn sized(&mut self) -> Option<&'a [u8]> {
        let size = self.integer()?.try_into().ok()?;
        self.bytes(size)
    }

    /// A number in the zigzag encoding.
    #[inline]
    fn integer(&mut self) -> Option<i64> {
        varint::read(&mut self.data).map(varint::from_zigzag)
    }

    #[inline]
    fn print(&mut self, write: impl FnOnce(&mut Output)) {
        if !self.is_skipping {
            write(&mut self.out);
        }
    }

    #[inline]
    fn raw(&mut self, json: &str) {
        self.print(|out| out.raw(json));
    }

    #[inline]
    fn text(&mut self, bytes: &[u8]) {
        self.print(|out| out.text(bytes));
    }
}

/// Whether the encoder may give this JSON to the branch, judged by its beginning.
fn may_take(branch: &Kind, json: &str) -> bool {
    match (json.as_bytes().first(), branch) {
        (_, Kind::Union(_)) => true,
        (Some(b'{'), kind) => matches!(kind, Kind::Record(_) | Kind::Map(_)),
        (Some(b'['), kind) => matches!(kind, Kind::Array(_)),
        (Some(b't' | b'f'), kind) => matches!(kind, Kind::Boolean),
        (_, Kind::Null | Kind::Boolean | Kind::Array(_) | Kind::Map(_) | Kind::Record(_)) => false,
        (Some(b'"'), Kind::Int | Kind::Long) => false,
        (Some(b'"'), _) => true,
        (_, kind) => !matches!(kind, Kind::Text | Kind::Enum { .. }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
        {"name": "id", "type": "long"},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]}},
        {"name": "was", "type": ["null", "State"]},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "tags", "type": {"type": "array", "items": "string"}},
        {"name": "counts", "type": {"type": "map", "values": "int"}},
        {"name": "rate", "type": "double"},
        {"name": "before", "type": ["null", "shop.Order"], "default": null}]}"#;

    #[test]
    fn values_become_json_in_the_order_of_the_schema() {
        let schema = Avro::parse(ORDER, &[]).unwrap();
        let mut order = vec![0x0e, 0x02, 0x02, 0x00, 0x04, 0xfb, 0x2e];
        order.extend([0x04, 0x02, b'a', 0x04, b'"', 0xff, 0x00]);
        order.extend([0x01, 0x06, 0x02, b'k', 0x03, 0x00]);
        order.extend(1.5_f64.to_le_bytes());
        order.push(0x00);
        assert_eq!(
            schema.to_json(&order, Style::Readable).unwrap(),
            r#"{"id":7,"state":"PAID","was":"OPEN","total":-12.34,"tags":["a","0x22ff"],"counts":{"k":-2},"rate":1.5,"before":null}"#
        );
        for (name, json) in
            [("rate", r#"{"rate":1.5}"#), ("was", r#"{"was":"OPEN"}"#), ("other", "{}")]
        {
            assert_eq!(schema.show_field(&order, name).unwrap(), json);
        }
        assert_eq!(schema.to_json(&order[..order.len() - 1], Style::Readable), None);
        order.push(0);
        assert_eq!(schema.to_json(&order, Style::Readable), None);
    }

    #[test]
    fn data_cannot_exhaust_memory_or_the_stack() {
        let nulls = Avro::parse(r#"{"type": "array", "items": "null"}"#, &[]).unwrap();
        let many = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(nulls.to_json(&many, Style::Readable), None);
        let list = r#"{"type": "record", "name": "List", "fields": [{"name": "next", "type": ["null", "List"]}]}"#;
        let list = Avro::parse(list, &[]).unwrap();
        assert_eq!(
            list.to_json(&[2, 2, 0], Style::Readable).unwrap(),
            r#"{"next":{"next":{"next":null}}}"#
        );
        assert_eq!(list.to_json(&[2; 100_000], Style::Readable), None);
    }

    proptest::proptest! {
        #[test]
        fn any_data_becomes_json_or_is_refused(data: Vec<u8>) {
            let json = Avro::parse(ORDER, &[]).unwrap().to_json(&data, Style::Readable);
            assert!(json.is_none_or(|json| serde_json::from_str::<serde_json::Value>(&json).is_ok()));
        }
    }

    #[test]
    fn schemas_use_types_of_others() {
        let money = r#"{"type": "fixed", "name": "shop.Money", "size": 2, "logicalType": "decimal", "scale": 1}"#;
        let price = r#"{"type": "record", "name": "shop.Price", "fields": [{"name": "of", "type": "Money"}]}"#;
        assert!(Avro::parse(price, &[]).unwrap_err().contains("Money is unknown"));
        let schema =
            Avro::parse(price, &[crate::Import { name: "shop.Money", text: money }]).unwrap();
        assert_eq!(schema.to_json(&[0, 15], Style::Readable).unwrap(), r#"{"of":1.5}"#);
    }
}
