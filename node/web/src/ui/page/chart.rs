//! The figures of a chart. The macros of `charts.html` draw them.

use chrono::{Datelike, Months, NaiveDate};
use roadstead_base::format::size;
use roadstead_gate::vulnerabilities::Counts;
use roadstead_maintenance::space::{Composition, Space};

/// Months that have a bar of their own.
const MONTHS_MAX: u32 = 12;

/// The narrowest bar of a value above zero, in percent.
const WIDTH_MIN: f64 = 0.5;

pub(crate) struct Chart(pub(crate) Vec<Bar>);

pub(crate) struct Bar {
    pub(crate) label: String,
    pub(crate) value: u64,
    /// The value as text.
    pub(crate) figure: String,
    /// The class that gives it its color.
    pub(crate) tone: &'static str,
    /// A page, relative to the UI's root.
    pub(crate) link: Option<String>,
}

/// A bar with its position, in percent of the chart's width.
pub(crate) struct Placed<'a> {
    pub(crate) bar: &'a Bar,
    pub(crate) start: f64,
    pub(crate) width: f64,
}

impl Bar {
    pub(crate) fn new(label: &str, value: u64, figure: String, tone: &'static str) -> Self {
        Self {
            label: label.to_owned(),
            value,
            figure,
            tone,
            link: None,
        }
    }

    pub(crate) fn bytes(label: &str, bytes: u64, tone: &'static str) -> Self {
        Self::new(label, bytes, size(bytes), tone)
    }

    fn width(&self, whole: u64) -> f64 {
        match self.value {
            0 => 0.0,
            value => (100.0 * value as f64 / whole as f64).max(WIDTH_MIN),
        }
    }
}

impl Chart {
    /// Places the bars end to end, so that together they fill the width.
    pub(crate) fn stacked(&self) -> Vec<Placed<'_>> {
        let total = self.0.iter().map(|bar| bar.value).sum();
        let widths: f64 = self.0.iter().map(|bar| bar.width(total)).sum();
        let (mut placed, mut start) = (Vec::new(), 0.0);
        for bar in &self.0 {
            let width = 100.0 * bar.width(total) / widths.max(WIDTH_MIN);
            placed.push(Placed { bar, start, width });
            start += width;
        }
        placed
    }

    /// Places each bar at the left edge, so that the longest fills the width.
    pub(crate) fn scaled(&self) -> Vec<Placed<'_>> {
        let largest = self.0.iter().map(|bar| bar.value).max().unwrap_or(0);
        let placed = self.0.iter().map(|bar| Placed {
            bar,
            start: 0.0,
            width: bar.width(largest),
        });
        placed.collect()
    }

    pub(crate) fn of_storage(space: &Space, composition: &Composition) -> Self {
        let untagged = composition.untagged_bytes.min(space.image_bytes);
        let waiting = space.waiting_bytes() - space.trash_bytes;
        let archive = space.bytes() - space.waiting_bytes() - space.image_bytes;
        Self(vec![
            Bar::bytes("Live", space.image_bytes - untagged, "info"),
            Bar::bytes("Untagged", untagged, "other"),
            Bar::bytes("In the trash", space.trash_bytes, "warn"),
            Bar::bytes("Waiting to be freed", waiting, "bad"),
            Bar::bytes("Restore points", archive, "plain"),
        ])
    }

    /// Has a bar for each month from the first push to `today`. The oldest months share one.
    pub(crate) fn of_months(composition: &Composition, today: NaiveDate) -> Self {
        let stored = &composition.by_month;
        let current = today.with_day(1).unwrap_or(today);
        let oldest = current - Months::new(MONTHS_MAX - 1);
        let first = stored.keys().next().map_or(current, |it| oldest.max(*it));
        let earlier: u64 = stored.range(..first).map(|(_, bytes)| bytes).sum();
        let mut bars =
            Vec::from_iter((earlier > 0).then(|| Bar::bytes("Earlier", earlier, "info")));
        let mut month = first.min(current);
        while month <= current {
            let bytes = stored.get(&month).copied().unwrap_or(0);
            bars.push(Bar::bytes(
                &month.format("%b %Y").to_string(),
                bytes,
                "info",
            ));
            month = month + Months::new(1);
        }
        Self(bars)
    }

    pub(crate) fn of_findings(counts: &Counts) -> Self {
        let bars = counts.by_severity().map(|(severity, count)| {
            let name = severity.as_str();
            let label = name[..1].to_uppercase() + &name[1..];
            Bar::new(&label, count, count.to_string(), name)
        });
        Self(bars.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_fills_the_width_and_shows_the_smallest_part() {
        let chart = Chart([1 << 40, 0, 1].map(|it| Bar::bytes("", it, "")).into());
        let widths = Vec::from_iter(chart.stacked().iter().map(|it| it.width));
        assert!((widths.iter().sum::<f64>() - 100.0).abs() < 0.001);
        assert!(widths[1] == 0.0 && widths[2] > 0.4, "{widths:?}");
        assert_eq!(Chart(vec![Bar::bytes("", 0, "")]).stacked()[0].width, 0.0);
    }

    #[test]
    fn months_have_no_gaps_and_lose_no_bytes() {
        let day = |text: &str| text.parse::<NaiveDate>().unwrap();
        let composition = Composition {
            by_month: [(day("2020-01-01"), 5), (day("2026-11-01"), 7)].into(),
            ..Composition::default()
        };
        let Chart(bars) = Chart::of_months(&composition, day("2026-12-31"));
        let labels = Vec::from_iter(bars.iter().map(|bar| bar.label.as_str()));
        assert_eq!(
            (labels[0], labels[1], labels[12]),
            ("Earlier", "Jan 2026", "Dec 2026")
        );
        assert_eq!(bars.iter().map(|bar| bar.value).sum::<u64>(), 12);
    }
}
