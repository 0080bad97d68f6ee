//! Reads `shared/environment`, which systemd passes to every node.

use std::collections::BTreeMap;

/// Returns the variables by name. It refuses the lines that systemd would skip, and values that
/// span lines. Errors quote nothing, because the values are secret.
pub(super) fn parse(contents: &[u8]) -> Result<Vec<(String, String)>, String> {
    let mut variables = BTreeMap::new();
    for (line, number) in String::from_utf8_lossy(contents).lines().zip(1_usize..) {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let (name, value) = assignment(line).ok_or_else(|| {
            format!(
                "shared/environment:{number}: expected NAME=value on one line, without `export`, \
                 in UTF-8 without a byte order mark"
            )
        })?;
        variables.insert(name.to_owned(), value);
    }
    Ok(Vec::from_iter(variables))
}

fn assignment(line: &str) -> Option<(&str, String)> {
    let (name, value) = line.split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    let is_name = !name.is_empty()
        && name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_');
    let value = match value.split_at_checked(1) {
        Some(("'", rest)) => rest.strip_suffix('\'')?.to_owned(),
        Some(("\"", rest)) => rest.strip_suffix('"')?.replace("\\\"", "\""),
        _ => value.to_owned(),
    };
    is_name.then_some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_assignment_applies_without_its_quotes() {
        let variables = parse(b"# note\nB=1\r\n\nA = 'x y'\nB=\"a=\\\"b\\\"\"").unwrap();
        assert_eq!(
            serde_json::json!(variables),
            serde_json::json!([["A", "x y"], ["B", "a=\"b\""]])
        );
    }

    #[test]
    fn a_line_that_systemd_would_skip_is_refused_without_its_value() {
        for line in [
            "export A=hunter2",
            "A: hunter2",
            "\u{feff}A=hunter2",
            "A='hunter2",
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains("environment:1") && !error.contains("hunter2"));
        }
    }
}
