//! SVG charts of the results: bars on a logarithmic axis.

use std::fmt::Write as _;

use crate::defaults::HEADLINE_PARTITIONS;
use crate::report::{Better, Part, Row};
use crate::subjects::{KAFKA, KALDA};

const WIDTH: f64 = 960.0;
const LABEL_WIDTH: f64 = 430.0;
const BAR_HEIGHT: f64 = 16.0;
const ROW_HEIGHT: f64 = 24.0;
const HEAD_HEIGHT: f64 = 56.0;
/// The space for the value after the longest bar.
const VALUE_WIDTH: f64 = 70.0;

/// One bar.
struct Bar {
    label: String,
    value: f64,
    colour: &'static str,
}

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

/// All figures of a part in milliseconds, Kalda's and Kafka's below each other.
pub(crate) fn latencies(part: &Part) -> Option<String> {
    let rows = part.rows.iter().filter(|row| row.figure.ends_with(" ms"));
    let bars = rows.flat_map(|row| {
        row.values.iter().filter_map(move |(name, samples)| {
            let colour = if *name == KALDA { "#2a7f4f" } else { "#8a8f98" };
            let label = format!("{}, {name}", row.figure.trim_end_matches(" ms"));
            Some(Bar { label, value: samples.median()?, colour })
        })
    });
    picture("From due to consumed, ms", bars.collect())
}

/// `None` if there are no bars.
fn picture(title: &str, bars: Vec<Bar>) -> Option<String> {
    let bars: Vec<Bar> =
        bars.into_iter().filter(|bar| bar.value.is_finite() && bar.value > 0.0).collect();
    let shown = bars.iter().map(|bar| bar.value);
    let (low, high) = shown.fold((1.0_f64, 1.0_f64), |(low, high), v| (low.min(v), high.max(v)));
    let (low, high) = (low.log10().floor(), high.log10().ceil().max(low.log10().floor() + 1.0));
    let scale = (WIDTH - LABEL_WIDTH - VALUE_WIDTH) / (high - low);
    let at = |value: f64| LABEL_WIDTH + (value.log10() - low) * scale;
    let height = HEAD_HEIGHT + ROW_HEIGHT * bars.len() as f64 + 12.0;
    if bars.is_empty() {
        return None;
    }
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" \
         font-family=\"sans-serif\" font-size=\"11\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#ffffff\"/>\n\
         <text x=\"12\" y=\"22\" font-size=\"15\" font-weight=\"bold\">{}</text>\n",
        escaped(title)
    );
    for power in low as i32..=high as i32 {
        let value = 10_f64.powi(power);
        let x = at(value);
        let _ = writeln!(
            svg,
            "<line x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{:.1}\" y2=\"{height}\" stroke=\"#dddddd\"/>\
             <text x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\" fill=\"#666666\">{value}</text>",
            HEAD_HEIGHT - 8.0,
            HEAD_HEIGHT - 14.0
        );
    }
    for (number, bar) in bars.iter().enumerate() {
        let y = HEAD_HEIGHT + ROW_HEIGHT * number as f64;
        let middle = y + BAR_HEIGHT / 2.0 + 4.0;
        let (from, to) = (at(1.0).min(at(bar.value)), at(1.0).max(at(bar.value)));
        let _ = writeln!(
            svg,
            "<text x=\"{:.1}\" y=\"{middle:.1}\" text-anchor=\"end\">{}</text>\
             <rect x=\"{from:.1}\" y=\"{y:.1}\" width=\"{:.1}\" height=\"{BAR_HEIGHT}\" fill=\"{}\"/>\
             <text x=\"{:.1}\" y=\"{middle:.1}\">{}</text>",
            LABEL_WIDTH - 10.0,
            escaped(&bar.label),
            (to - from).max(1.5),
            bar.colour,
            to + 6.0,
            short(bar.value)
        );
    }
    svg.push_str("</svg>\n");
    Some(svg)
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
