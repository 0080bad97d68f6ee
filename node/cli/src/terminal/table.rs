//! `Table`: aligned columns of plain text.

use std::fmt;

use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Padding, Style};

/// Rows under a header; columns are as wide as their widest cell.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<Column>,
    rows: Builder,
}

/// A column's title and alignment.
pub(crate) type Column = (&'static str, Alignment);

/// Returns a left-aligned column, for text.
pub(crate) fn left(title: &'static str) -> Column {
    (title, Alignment::left())
}

/// Returns a right-aligned column, for numbers.
pub(crate) fn right(title: &'static str) -> Column {
    (title, Alignment::right())
}

impl Table {
    /// Creates an empty table with these columns.
    pub(crate) fn new(columns: &[Column]) -> Self {
        let (columns, mut rows) = (columns.to_vec(), Builder::new());
        if columns.iter().any(|(title, _)| !title.is_empty()) {
            rows.push_record(columns.iter().map(|(title, _)| *title));
        }
        Self { columns, rows }
    }

    /// Creates a table of names and values, without a header.
    pub(crate) fn of_fields() -> Self {
        Self::new(&[])
    }

    /// Starts a table with a row for each item.
    pub(crate) fn of<T>(items: &[T]) -> ItemTable<'_, T> {
        let table = Self::of_fields();
        ItemTable { items, table }
    }

    /// Adds a row, with a cell for each column.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows
            .push_record(cells.into_iter().map(|cell| escape(&cell)));
    }

    /// Adds a name and its value.
    pub(crate) fn field(&mut self, name: &str, value: impl Into<String>) {
        self.row([name.to_owned(), value.into()]);
    }
}

/// A table of items, which is built one column at a time.
pub(crate) struct ItemTable<'a, T> {
    items: &'a [T],
    table: Table,
}

impl<'a, T> ItemTable<'a, T> {
    /// Adds a left-aligned column, for text.
    pub(crate) fn left<C: ToString>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.column(left(title), cell)
    }

    /// Adds a right-aligned column, for numbers.
    pub(crate) fn right<C: ToString>(self, title: &'static str, cell: impl Fn(&'a T) -> C) -> Self {
        self.column(right(title), cell)
    }

    fn column<C: ToString>(mut self, column: Column, cell: impl Fn(&'a T) -> C) -> Self {
        let mut cells = vec![column.0.to_owned()];
        cells.extend(self.items.iter().map(|it| escape(&cell(it).to_string())));
        self.table.rows.push_column(cells);
        self.table.columns.push(column);
        self
    }
}

impl<T> fmt::Display for ItemTable<'_, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.table, formatter)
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
        let mut table = self.rows.clone().build();
        table.with(Style::empty()).with(Padding::new(0, 2, 0, 0));
        for (index, (_, alignment)) in self.columns.iter().enumerate() {
            table.modify(Columns::one(index), *alignment);
        }
        let text = table.to_string();
        text.lines()
            .try_for_each(|line| writeln!(formatter, "{}", line.trim_end()))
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
    fn columns_of_items_equal_rows() {
        for items in [&[][..], &[("a\tb", 3), ("", 12_345)]] {
            let mut rows = Table::new(&[left("NAME"), right("TAGS")]);
            for (name, tags) in items {
                rows.row([(*name).to_owned(), u32::to_string(tags)]);
            }
            let columns = Table::of(items)
                .left("NAME", |it| it.0)
                .right("TAGS", |it| it.1);
            assert_eq!(columns.to_string(), rows.to_string());
        }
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
    fn width_counts_terminal_columns() {
        let mut table = Table::new(&[left("A"), left("B")]);
        table.row(["\u{e9}\u{e9}".into(), "x".into()]);
        table.row(["\u{6f22}".into(), " y".into()]);
        assert_eq!(table.to_string(), "A   B\n\u{e9}\u{e9}  x\n\u{6f22}   y\n");
    }
}
