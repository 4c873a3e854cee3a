//! Resolves and rewrites Markdown links, which must work both in the repository and on the website.

/// The base URL of the repository's files on the web. Alerts and the website link to it.
pub(crate) const REPOSITORY: &str = "https://github.com/flin-io/flin/blob/main/";

/// Resolves a relative `link` on the page `from` to a path from the repository root.
pub(crate) fn resolve(from: &str, link: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "." | "" => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Rewrites the links on the page `from` for the website, which only contains the files that
/// satisfy `is_on_site`. Links to other files point to the repository instead.
pub(super) fn for_site(from: &str, text: &str, is_on_site: impl Fn(&str) -> bool) -> String {
    let target = |link: &str| {
        let (file, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
        let path = resolve(from, file);
        if file.is_empty() || link.contains("://") {
            link.to_owned()
        } else if is_on_site(&path) {
            // mdBook renames a README to `index.html`, but does not update the links to it.
            link.replace("README.md", "index.md")
        } else {
            format!("{REPOSITORY}{path}{anchor}")
        }
    };

    let prose = |text: &str| {
        let mut parts = text.split("](");
        let mut changed = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (link, rest) = part.split_at(part.find(')').unwrap_or(0));
            changed += &format!("]({}{rest}", target(link));
        }
        changed
    };

    // Every second part is a code block, which must stay unchanged.
    let parts = text.split("```").enumerate();
    let parts =
        parts.map(|(index, part)| if index % 2 == 0 { prose(part) } else { part.to_owned() });
    parts.collect::<Vec<_>>().join("```")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_site(text: &str) -> String {
        for_site("docs/build/a.md", text, |path| path.starts_with("docs/"))
    }

    #[test]
    fn link_out_of_the_manual_leads_to_the_repository() {
        assert_eq!(
            on_site("see [values](../../charts/flin/README.md#values)."),
            format!("see [values]({REPOSITORY}charts/flin/README.md#values).")
        );
    }

    #[test]
    fn link_to_a_readme_leads_to_its_index() {
        assert_eq!(on_site("[start](../README.md#here)"), "[start](../index.md#here)");
    }

    #[test]
    fn other_links_and_code_are_unchanged() {
        let text =
            "[a](b.md#c) [d](#e) [f](https://flin.example/)\n```js\ncalls[0](../../g)\n```\n";
        assert_eq!(on_site(text), text);
    }
}
