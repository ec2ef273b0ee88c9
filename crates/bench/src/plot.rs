//! The SVG chart of the report.

use std::fmt::Write as _;

use crate::defaults::HEADLINE_PARTITIONS;
use crate::report::{Better, Part, Row};
use crate::subjects::{KAFKA, KALDA};

/// The chart of the report: for each headline figure, a bar from Kafka's value to Kalda's.
pub(crate) fn against_kafka(part: &Part) -> Option<String> {
    const ROW: f64 = 46.0;
    const TOP: f64 = 84.0;
    /// Where both are equal, and the length of a bar for a factor of two.
    const EQUAL_AT: f64 = 440.0;
    const DOUBLE: f64 = 50.0;
    let rows: Vec<_> = part.rows.iter().filter_map(headline).collect();
    let height = TOP + ROW * rows.len() as f64;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 860 {height}\" font-family=\"sans-serif\" \
         font-size=\"14\">\n<rect width=\"100%\" height=\"100%\" fill=\"#ffffff\"/>\n\
         <text x=\"16\" y=\"28\" font-size=\"18\" font-weight=\"bold\">Kalda against Apache Kafka, both with default settings</text>\n\
         <text x=\"16\" y=\"50\" fill=\"#555555\">Java clients, keyed records, {HEADLINE_PARTITIONS} partitions, one node. Kalda syncs to disk \
         before it responds; Kafka does not.</text>\n\
         <line x1=\"{EQUAL_AT}\" x2=\"{EQUAL_AT}\" y1=\"{}\" y2=\"{}\" stroke=\"#555555\"/>\n",
        TOP - 12.0,
        height - 8.0
    );
    for (number, (label, values, times)) in rows.iter().enumerate() {
        let (y, end) =
            (TOP + ROW * number as f64, EQUAL_AT + times.log2().clamp(-2.5, 6.0) * DOUBLE);
        let (colour, verdict) = match *times >= 1.0 {
            true => ("#2a7f4f", format!("{} × better", short(*times))),
            false => ("#c0571b", format!("{} × worse", short(1.0 / times))),
        };
        let _ = writeln!(
            svg,
            "<text x=\"16\" y=\"{}\">{}</text><text x=\"16\" y=\"{}\" font-size=\"12\" fill=\"#555555\">{values}</text>\
             <rect x=\"{:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"22\" fill=\"{colour}\"/>\
             <text x=\"{:.1}\" y=\"{}\">{verdict}</text>",
            y + 8.0,
            escaped(label),
            y + 24.0,
            end.min(EQUAL_AT),
            (end - EQUAL_AT).abs().max(1.5),
            end.max(EQUAL_AT) + 8.0,
            y + 16.0,
        );
    }
    (!rows.is_empty()).then_some(svg + "</svg>\n")
}

/// The name of a headline figure, both values, and how many times better Kalda's is.
fn headline(row: &Row) -> Option<(&'static str, String, f64)> {
    let of = |name| {
        row.values.iter().find(|(of, _)| *of == name)?.1.median().filter(|it| it.is_finite())
    };
    let (kalda, kafka) = (of(KALDA)?, of(KAFKA)?);
    // As in the table, this is the median of the ratios of the rounds.
    let ratio = row.ratios().iter().find(|(of, _)| *of == KAFKA)?.1.median()?;
    let times = if row.better == Better::Less { 1.0 / ratio } else { ratio };
    Some((row.headline?, format!("Kalda {}, Kafka {}", short(kalda), short(kafka)), times))
}

fn short(value: f64) -> String {
    match value {
        large if large >= 100.0 => format!("{large:.0}"),
        middle if middle >= 10.0 => format!("{middle:.1}"),
        _ => format!("{value:.2}"),
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_headline_figures_are_drawn_whatever_they_show() {
        let values = |kalda: f64, kafka: f64| {
            vec![(KALDA, [kalda].into_iter().collect()), (KAFKA, [kafka].into_iter().collect())]
        };
        let mut part = Part::new("part", "A part");
        part.rows.push(Row::cost("other", values(1.0, 3.0)));
        assert!(against_kafka(&part).is_none());
        part.rows.push(Row { headline: Some("Time <s>"), ..Row::cost("time", values(1.0, 8.0)) });
        part.rows.push(Row { headline: Some("Rate"), ..Row::rate("rate", values(1.0, 2.0)) });
        let svg = against_kafka(&part).unwrap();
        for text in ["Time &lt;s&gt;", "Kalda 1.00, Kafka 8.00", "8.00 × better", "2.00 × worse"]
        {
            assert!(svg.contains(text), "{text}");
        }
    }
}
