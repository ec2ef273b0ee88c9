//! `produce --csv`: turns each row of a spreadsheet into a JSON object. Cells stay text unless the user names their
//! column, because a postcode looks like a number.

use std::collections::BTreeSet;
use std::io::{self, BufRead};

use serde_json::{Number, json};

use super::input::{Piece, Sink};
use crate::csv_file;

#[derive(Clone)]
pub(super) struct Csv {
    /// The columns with numbers.
    pub(super) numbers: Vec<String>,
}

impl Csv {
    pub(super) fn read(&self, input: impl BufRead, sink: Sink<'_>) -> io::Result<()> {
        let mut names = None::<Vec<String>>;
        csv_file::read(input, |line, cells| {
            let content = cells.and_then(|cells| match &names {
                Some(names) => self.object(names, cells).map(Some),
                None => self.names(&cells).map(|found| names = Some(found)).map(|()| None),
            });
            content.transpose().is_none_or(|content| sink(Piece { line, content }))
        })
    }

    fn names(&self, cells: &[&str]) -> Result<Vec<String>, String> {
        let names = Vec::from_iter(cells.iter().map(|it| it.trim().to_owned()));
        let mut seen = BTreeSet::new();
        if let Some(twice) = names.iter().find(|it| !it.is_empty() && !seen.insert(*it)) {
            return Err(format!("two columns are called {twice:?}"));
        }
        match self.numbers.iter().find(|it| !names.contains(it)) {
            Some(unknown) => {
                Err(format!("--numbers names {unknown:?}, but the columns are {names:?}"))
            }
            None => Ok(names),
        }
    }

    fn object(&self, names: &[String], cells: Vec<&str>) -> Result<Vec<u8>, String> {
        let mut members = Vec::new();
        if let Some(name) = names.iter().skip(cells.len()).find(|it| !it.is_empty()) {
            return Err(format!("it ends before the column {name:?}"));
        }
        for (at, cell) in cells.into_iter().enumerate() {
            let Some(name) = names.get(at).filter(|it| !it.is_empty()) else {
                if cell.trim().is_empty() {
                    continue;
                }
                return Err(format!(
                    "column {} has no name. The first row must name all columns",
                    at + 1
                ));
            };
            let value = match cell.trim() {
                _ if !self.numbers.contains(name) => json!(cell).to_string(),
                "" => "null".to_owned(),
                number if number.parse::<Number>().is_ok() => number.to_owned(),
                _ => {
                    return Err(format!(
                        "{cell:?} in the column {name:?} is not a number like -1234.5"
                    ));
                }
            };
            members.push(format!("{}:{value}", json!(name)));
        }
        Ok(format!("{{{}}}", members.join(",")).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row with its line, up to the first error.
    fn rows(file: &str) -> String {
        let mut all = Vec::new();
        let mut sink = |Piece { line, content }| {
            let is_valid = content.is_ok();
            all.push(format!(
                "{line} {}",
                content.map_or_else(|why| why, |it| String::from_utf8(it).unwrap())
            ));
            is_valid
        };
        Csv { numbers: vec!["n".to_owned()] }.read(file.as_bytes(), &mut sink).unwrap();
        all.join(", ")
    }

    #[test]
    fn the_forms_of_spreadsheets_give_the_same_row() {
        for file in [
            "zip,n\n\n01,1.50",
            "zip;n;;\r\n;;;\r\n01;1.50;;\r\n",
            "\n\"zip\"\tn\n01\t 1.50\n",
            "sep=;\r\nzip;n\r\n01;1.50\r\n",
        ] {
            assert_eq!(rows(file), r#"3 {"zip":"01","n":1.50}"#, "{file:?}");
        }
    }

    #[test]
    fn an_error_has_its_line() {
        for (file, error) in [
            ("a,n\n\"x\ny\",1\nz,\"1,5\"\n", "4 \"1,5\" in the column"),
            ("n,a\n1,\"x\n2,y\n", "2 a quote is never closed"),
            ("n,a\n1,\"x\n2,y\n3,\"z\"\n4,w\n", "2 a quote is never closed"),
            ("n,a\r\n1\r\n", "2 it ends before"),
            ("n,,\n1,2,3\n", "2 column 2 has no name"),
            ("n,n\n", "1 two columns"),
        ] {
            assert!(rows(file).contains(error), "{}", rows(file));
        }
    }
}
