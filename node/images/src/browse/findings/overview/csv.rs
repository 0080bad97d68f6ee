//! The overview as one table in the format of RFC 4180. The column `type` tells its rows apart.

use super::Overview;
use crate::browse::Coverage;

const HEADER: &str = "type,name,severity,images,images_in_use,images_fixable,\
    unscanned,outdated,unsupported,critical,high,medium,low,unknown,\
    without_packages,not_stored,old_database,incomplete_sources";

const MONTHS: &str =
    "january february march april may june july august september october november december";

/// What separates cells and rows, apart from the comma.
const SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];

/// Spreadsheets in East Asian locales also accept the wide forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

impl Overview {
    pub fn to_csv(&self) -> String {
        let coverage = |it: &Coverage, in_use: u64| {
            let (unscanned, outdated, unsupported) = (it.unscanned, it.outdated, it.unsupported);
            format!(
                "{},{in_use},,{unscanned},{outdated},{unsupported}",
                it.images
            )
        };
        let more = |it: &Coverage| {
            format!(
                "{},{},{},{}",
                it.without_packages, it.not_stored, it.old_database, it.incomplete_sources
            )
        };
        let total = |name: &str, it: &Coverage| {
            let images = coverage(it, self.in_use.images);
            format!("total,{name},,{images},,,,,,{}", more(it))
        };
        let mut rows = vec![
            HEADER.to_owned(),
            total("all", &self.coverage),
            total("in use", &self.in_use),
        ];
        rows.extend(self.findings.iter().map(|it| {
            let (id, severity) = (text(&it.id), it.severity.as_str());
            let (images, in_use, fixable) = (it.images, it.images_in_use, it.images_fixable);
            format!("finding,{id},{severity},{images},{in_use},{fixable},,,,,,,,,,,,")
        }));
        rows.extend(self.repositories.iter().map(|it| {
            let (name, images) = (
                text(&it.repository),
                coverage(&it.coverage, it.images_in_use),
            );
            let counts = it.counts.by_severity().map(|(_, count)| count.to_string());
            let (counts, more) = (counts.join(","), more(&it.coverage));
            format!("repository,{name},,{images},{counts},{more}")
        }));
        rows.join("\r\n") + "\r\n"
    }
}

/// Returns a field that a spreadsheet takes neither for a formula, nor for a number or a date.
pub(crate) fn text(value: &str) -> String {
    // A spreadsheet that splits at another separator than the comma ignores the quotation marks, so
    // each part can begin a cell.
    let mut field = String::from(if is_numeric(value) { "'" } else { "" });
    for part in value.split_inclusive(SEPARATORS) {
        let start = part.trim_start_matches(|it: char| it.is_whitespace() || it == '"');
        if start.starts_with(FORMULA_STARTS) && field != "'" {
            field.push('\'');
        }
        field.push_str(part);
    }
    if value.contains(SEPARATORS) || value.contains([',', '"']) {
        return format!("\"{}\"", field.replace('"', "\"\""));
    }
    field
}

/// Returns whether a spreadsheet could take a text for a number, an amount, a time or a truth value.
fn is_numeric(value: &str) -> bool {
    let lower = value.to_ascii_lowercase();
    let is_month = |word: &str| word.len() >= 3 && MONTHS.split(' ').any(|it| it.starts_with(word));
    let mut words = lower.split(|it: char| it.is_ascii_digit() || "./-+:, %$€£()".contains(it));
    matches!(lower.as_str(), "true" | "false")
        || lower.contains(|it: char| it.is_ascii_digit())
            && words.all(|it| matches!(it, "" | "e" | "t" | "am" | "pm") || is_month(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text() {
        for (value, field) in [
            ("CVE-2099-0001", "CVE-2099-0001"),
            ("3rdparty/app", "3rdparty/app"),
            ("007", "'007"),
            ("mar-1", "'mar-1"),
            ("true", "'true"),
            ("1e5", "'1e5"),
            ("2026/12", "'2026/12"),
            ("@SUM(A1)", "'@SUM(A1)"),
            (" =1+1", "' =1+1"),
            ("=A(\"b\",c)", "\"'=A(\"\"b\"\",c)\""),
            ("a;=1", "\"a;'=1\""),
            ("a\n\"@b", "\"a\n'\"\"@b\""),
            ("＝1", "'＝1"),
            ("-1", "'-1"),
            ("1,000", "\"'1,000\""),
            ("50%", "'50%"),
            ("1:30 PM", "'1:30 PM"),
        ] {
            assert_eq!(text(value), field);
        }
    }
}
