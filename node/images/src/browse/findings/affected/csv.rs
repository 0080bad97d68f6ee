//! The affected images as a table in the format of RFC 4180.

use super::{Affected, AffectedImage, Usage};
use crate::browse::findings::overview::csv::text;

const HEADER: &str = "repository,tags,digest,platform,severity,fix,packages,in_use,workloads\r\n";

impl Affected {
    pub fn to_csv(&self) -> String {
        let mut table = HEADER.to_owned();
        table.extend(self.images.items.iter().map(row));
        table
    }
}

fn row(image: &AffectedImage) -> String {
    let answer = |holds: bool| if holds { "yes" } else { "no" };
    let user = |usage: &Usage| match usage.workloads.as_slice() {
        [] => usage.source.clone(),
        workloads => format!("{} ({})", usage.source, workloads.join(" ")),
    };
    let fields: [&str; 9] = [
        &image.repository,
        &image.tags.join(" "),
        &image.digest,
        image.platform.as_deref().unwrap_or_default(),
        image.severity.as_str(),
        answer(image.is_fixable),
        &image.packages.join(" "),
        answer(image.is_in_use),
        &Vec::from_iter(image.used_by.iter().map(user)).join(", "),
    ];
    fields.map(text).join(",") + "\r\n"
}
