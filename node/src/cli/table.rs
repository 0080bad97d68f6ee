//! `Table`: aligned columns of plain text.

use std::fmt;

/// Rows under a header; columns are as wide as their widest cell.
#[derive(Debug)]
pub(super) struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<String>>,
}

/// A column's title and alignment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Column {
    title: &'static str,
    is_right: bool,
}

/// Returns a left-aligned column, for text.
pub(super) fn left(title: &'static str) -> Column {
    let is_right = false;
    Column { title, is_right }
}

/// Returns a right-aligned column, for numbers.
pub(super) fn right(title: &'static str) -> Column {
    let is_right = true;
    Column { title, is_right }
}

const GAP: &str = "  ";

impl Table {
    /// Creates an empty table with these columns.
    pub(super) fn new(columns: &[Column]) -> Self {
        Self {
            columns: columns.to_vec(),
            rows: Vec::new(),
        }
    }

    /// Creates a table of names and values, without a header.
    pub(super) fn of_fields() -> Self {
        Self::new(&[left(""), left("")])
    }

    /// Adds a row, with a cell for each column.
    pub(super) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows
            .push(cells.into_iter().map(|cell| escape(&cell)).collect());
    }

    /// Adds a name and its value.
    pub(super) fn field(&mut self, name: &str, value: impl Into<String>) {
        self.row([name.to_owned(), value.into()]);
    }
}

/// Escapes characters that would break a row or control the terminal.
fn escape(cell: &str) -> String {
    let mut text = String::new();
    for character in cell.chars() {
        match character {
            '"' | '\'' | '\\' => text.push(character),
            _ => text.extend(character.escape_debug()),
        }
    }
    text
}

impl fmt::Display for Table {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let titles: Vec<_> = self.columns.iter().map(|it| it.title.to_owned()).collect();
        let has_titles = titles.iter().any(|title| !title.is_empty());
        let width = |index: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(index));
            let cells = cells.chain(titles.get(index));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<_> = (0..self.columns.len()).map(width).collect();
        for row in has_titles.then_some(&titles).into_iter().chain(&self.rows) {
            let mut line = String::new();
            for ((cell, column), width) in row.iter().zip(&self.columns).zip(&widths) {
                let cell = if column.is_right {
                    format!("{cell:>width$}")
                } else {
                    format!("{cell:<width$}")
                };
                if !line.is_empty() {
                    line.push_str(GAP);
                }
                line.push_str(&cell);
            }
            writeln!(formatter, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn columns_are_aligned() {
        let mut table = Table::new(&[left("NAME"), right("TAGS"), left("STATE")]);
        table.row(["library/alpine".into(), "3".into(), String::new()]);
        table.row(["a".into(), "12345".into(), "being deleted".into()]);
        expect![[r#"
            NAME             TAGS  STATE
            library/alpine      3
            a               12345  being deleted
        "#]]
        .assert_eq(&table.to_string());
    }

    #[test]
    fn field_tables_have_no_header() {
        let mut table = Table::of_fields();
        table.field("state", "running");
        table.field("oldest object", "3 min");
        expect![[r#"
            state          running
            oldest object  3 min
        "#]]
        .assert_eq(&table.to_string());
    }

    #[test]
    fn a_table_without_rows_is_its_header() {
        assert_eq!(Table::new(&[left("ID")]).to_string(), "ID\n");
        assert_eq!(Table::of_fields().to_string(), "");
    }

    #[test]
    fn width_counts_characters_not_bytes() {
        let mut table = Table::new(&[left("A"), left("B")]);
        table.row(["\u{e9}\u{e9}".into(), "x".into()]);
        assert_eq!(table.to_string(), "A   B\n\u{e9}\u{e9}  x\n");
    }
}
