//! Shows a message that was written for a terminal as a sentence of a page.

use askama::filters::{Html, Safe, escape};

use super::format::sentence;

/// Returns HTML in which text between backticks is code, and a path of the manual is its title.
pub(crate) fn prose(message: &str) -> Safe<String> {
    let text = sentence(message);
    let (mut html, mut rest) = (String::new(), text.as_str());
    while let Some((before, quoted)) = rest.split_once('`')
        && let Some((code, after)) = quoted.split_once('`')
    {
        html += &with_titles(before);
        html += &format!("<code>{}</code>", escaped(code));
        rest = after;
    }
    Safe(html + &with_titles(rest))
}

fn escaped(text: &str) -> String {
    let Ok(html) = escape(text, Html);
    html.to_string()
}

fn with_titles(text: &str) -> String {
    let words = text.split_inclusive([' ', '(', ')']).map(|word| {
        let path = word.trim_end_matches([' ', ')', '.', ',', ';']);
        let page = path
            .strip_prefix("docs/")
            .and_then(|it| it.split_once(".md"));
        let Some((name, _)) = page else {
            return escaped(word);
        };
        let name = name.rsplit('/').next().unwrap_or_default();
        let title = sentence(&name.replace('-', " "));
        format!(
            "<cite title=\"{}\">{}</cite> in the manual{}",
            escaped(path),
            escaped(title.trim_end_matches('.')),
            escaped(&word[path.len()..])
        )
    });
    words.collect()
}

#[cfg(test)]
mod tests {
    use roadstead_base::conditions::catalog::KINDS;

    use super::*;

    #[test]
    fn commands_are_code_and_other_text_stays_text() {
        assert_eq!(
            prose("run `a <b>` (docs/guides/garbage-collection.md), not <i> or `x").0,
            "Run <code>a &#60;b&#62;</code> (<cite title=\"docs/guides/garbage-collection.md\">\
             Garbage collection</cite> in the manual), not &#60;i&#62; or `x."
        );
    }

    #[test]
    fn no_remedy_shows_a_backtick_or_a_path() {
        for kind in KINDS {
            let html = prose(kind.remedy).0.replace("title=\"docs/", "");
            assert!(!html.contains('`') && !html.contains("docs/"), "{html}");
        }
    }
}
