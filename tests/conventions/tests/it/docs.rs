//! Checks the Markdown files: links resolve, and the manual's index lists every page.
//!
//! Each rule has a test with an example that violates it.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use crate::architecture::{File, assert_no_problems, files, root};

/// Returns the text without code blocks and inline code, which cannot contain links.
fn without_code(text: &str) -> String {
    let mut prose = String::new();
    let mut fence = None;
    for line in text.lines() {
        let opening = ["```", "~~~"].into_iter().find(|mark| line.trim_start().starts_with(mark));
        match (fence, opening) {
            (None, None) => {
                prose.push_str(line);
                prose.push('\n');
            }
            (None, Some(_)) => fence = opening,
            (Some(_), _) if fence == opening => fence = None,
            (Some(_), _) => {}
        }
    }
    // After splitting a paragraph at backticks, every second part is code.
    let spans = |paragraph: &str| paragraph.split('`').step_by(2).collect::<Vec<_>>().join(" ");
    prose.split("\n\n").map(spans).collect::<Vec<_>>().join("\n\n")
}

/// Returns a page's link targets: `[text](target)`, `[name]: target`, and HTML `href` and `src`.
fn targets(text: &str) -> Vec<String> {
    let prose = without_code(text);
    let inline = [("](", ')'), ("href=\"", '"'), ("src=\"", '"')].into_iter().flat_map(
        |(opening, closing)| {
            let after = prose.split(opening).skip(1);
            after.filter_map(move |rest| rest.split([closing, ' ', '\n']).next())
        },
    );
    let defined = prose.lines().filter_map(|line| {
        let (_, target) = line.strip_prefix('[')?.split_once("]: ")?;
        target.split(' ').next()
    });
    inline.chain(defined).map(|target| target.trim_matches(['<', '>']).to_owned()).collect()
}

/// Returns the anchors of a page's headings, as GitHub and most other viewers generate them.
fn anchors(text: &str) -> Vec<String> {
    let mut seen = BTreeMap::new();
    let mut is_code = false;
    let mut anchors = Vec::new();
    for line in text.lines() {
        is_code ^= line.trim_start().starts_with("```");
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        if is_code || !line.starts_with('#') {
            continue;
        }
        let anchor: String = heading
            .trim()
            .to_lowercase()
            .chars()
            .filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c))
            .map(|c| if c == ' ' { '-' } else { c })
            .collect();
        let count = seen.entry(anchor.clone()).or_insert(0);
        anchors.push(if *count == 0 { anchor } else { format!("{anchor}-{count}") });
        *count += 1;
    }
    anchors
}

/// Resolves `target` on the page `from` to a path from the root. Returns `None` if it leaves the
/// repository.
fn resolve(from: &str, target: &str) -> Option<String> {
    let directory = from.rsplit_once('/').map_or("", |(directory, _)| directory);
    let (directory, target) = match target.strip_prefix('/') {
        Some(from_root) => ("", from_root),
        None => (directory, target),
    };
    let mut parts = Vec::new();
    for part in directory.split('/').chain(target.split('/')) {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// Reports a page's broken links. `exists` takes a path from the root, and `pages` holds all
/// Markdown files.
fn broken_links(page: &File, pages: &[File], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    for link in targets(&page.text) {
        let is_external = link.split(['/', '#']).next().is_some_and(|start| start.contains(':'));
        if is_external || link.starts_with("//") {
            continue;
        }
        let (target, anchor) = link.split_once('#').unwrap_or((&link, ""));
        let path = match target {
            "" => Some(page.path.clone()),
            _ => resolve(&page.path, target),
        };
        let Some(path) = path.filter(|path| exists(path)) else {
            problems.push(format!("{}: '{link}' leads to no file", page.path));
            continue;
        };
        let target_page = pages.iter().find(|other| other.path == path);
        if !anchor.is_empty()
            && target_page.is_some_and(|target_page| {
                !anchors(&target_page.text).iter().any(|name| name == anchor)
            })
        {
            problems
                .push(format!("{}: '{link}' names a heading that {path} does not have", page.path));
        }
    }
    problems
}

/// Reports pages under `docs/` that this file refers to but that do not exist.
fn missing_pages(file: &File, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    for (at, _) in file.text.match_indices("docs/") {
        let end = |c: char| !(c.is_ascii_alphanumeric() || ['/', '-', '_', '.'].contains(&c));
        let name = file.text[at..].split(end).next().unwrap_or_default().trim_end_matches('.');
        if name.ends_with(".md") && !exists(name) {
            problems.push(format!("{}: {name} does not exist", file.path));
        }
    }
    problems
}

/// Reports tests that the page mentions but no source file defines. An identifier of four or more
/// words is assumed to be a test name.
fn missing_tests(page: &File, sources: &[File]) -> Vec<String> {
    let is_test = |name: &&str| {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
        name.matches('_').count() >= 3 && name.chars().all(is_part)
    };
    let names = page.text.split('`').skip(1).step_by(2).filter(is_test);
    let definitions = sources.iter().flat_map(|file| file.text.split("fn ").skip(1));
    let functions: HashSet<&str> =
        definitions.filter_map(|rest| Some(rest.split_once('(')?.0)).collect();
    let missing = names.filter(|name| !functions.contains(name));
    missing.map(|name| format!("{}: there is no test {name}", page.path)).collect()
}

/// Reports pages under `docs/` that the manual's index does not link to. The ADRs have an index of
/// their own, and benchmark results are not part of the manual.
fn unlisted(pages: &[File]) -> Vec<String> {
    const INDEX: &str = "docs/README.md";
    let index = pages.iter().find(|page| page.path == INDEX).expect("the manual has an index");
    let listed: Vec<_> = targets(&index.text)
        .iter()
        .filter_map(|link| resolve(INDEX, link.split('#').next()?))
        .collect();
    pages
        .iter()
        .map(|page| &page.path)
        .filter(|path| path.starts_with("docs/") && *path != INDEX)
        .filter(|path| !path.starts_with("docs/adr/") && !path.starts_with("docs/performance/"))
        .filter(|path| !listed.contains(path))
        .map(|path| format!("{path}: {INDEX} does not link to it"))
        .collect()
}

/// Reports benchmark results in `docs/performance` that no other page or source file mentions.
fn unlinked_results(pages: &[File], mentions: &[File]) -> Vec<String> {
    pages
        .iter()
        .filter(|page| page.path.starts_with("docs/performance/"))
        .filter(|page| {
            let name = page.path.rsplit('/').next().unwrap_or_default();
            !mentions.iter().any(|file| file.path != page.path && file.text.contains(name))
        })
        .map(|page| format!("{}: nothing links to it", page.path))
        .collect()
}

fn path_exists(path: &str) -> bool {
    root().join(Path::new(path)).try_exists().expect("a readable path")
}

#[test]
fn every_link_resolves_to_a_file_and_heading() {
    let pages = files(&[".md"]);
    assert!(pages.iter().any(|page| !targets(&page.text).is_empty()), "no links were found");
    assert_no_problems(
        pages.iter().flat_map(|page| broken_links(page, &pages, path_exists)).collect(),
    );
}

#[test]
fn pages_referenced_from_code_exist() {
    let code = files(&[".rs", ".toml", ".py", ".proto", ".yml"]);
    // Skip this file, whose test cases refer to pages that do not exist.
    let code = code.iter().filter(|file| !file.path.ends_with("tests/it/docs.rs"));
    assert_no_problems(code.flat_map(|file| missing_pages(file, path_exists)).collect());
}

#[test]
fn tests_listed_in_the_fault_tables_exist() {
    let pages = files(&["fault-tests.md"]);
    let [page] = &pages[..] else { panic!("one page has the tables of faults") };
    assert_no_problems(missing_tests(page, &files(&[".rs"])));
}

#[test]
fn every_page_of_the_manual_is_in_its_index() {
    assert_no_problems(unlisted(&files(&[".md"])));
}

#[test]
fn every_page_of_results_is_linked() {
    assert_no_problems(unlinked_results(&files(&[".md"]), &files(&[".md", ".rs", ".toml"])));
}

/// Each rule must be able to fail.
mod each_rule_detects_a_violation {
    use super::*;

    fn file(path: &str, text: &str) -> File {
        File { path: path.to_owned(), text: text.to_owned() }
    }

    fn broken(text: &str) -> usize {
        let other = "# Other\n## `a_b` and c's\n```\n# no heading\n```\n## Twice\n## Twice\n";
        let pages = [file("docs/page.md", text), file("docs/adr/other.md", other)];
        let exists = |path: &str| {
            ["", "README.md"].contains(&path) || pages.iter().any(|page| page.path == path)
        };
        broken_links(&pages[0], &pages, exists).len()
    }

    #[test]
    fn broken_link() {
        for text in
            ["[a](gone.md)", "[a]: gone.md\n", "<img src=\"gone.png\">", "[a](../../README.md)"]
        {
            assert_eq!(broken(text), 1, "{text}");
        }
        for text in
            ["[a](../README.md)", "[a](/README.md \"title\")", "[a](..)", "[`a`](adr/other.md)"]
        {
            assert_eq!(broken(text), 0, "{text}");
        }
        for text in
            ["[a](https://example.com/gone.md)", "```\n[a](gone.md)\n```\n", "`[a](gone.md)`"]
        {
            assert_eq!(broken(text), 0, "{text}");
        }
    }

    #[test]
    fn missing_heading() {
        for name in ["gone", "no-heading", "twice-2"] {
            assert_eq!(broken(&format!("[a](adr/other.md#{name})")), 1, "{name}");
        }
        for name in ["other", "a_b-and-cs", "twice", "twice-1"] {
            assert_eq!(broken(&format!("[a](adr/other.md#{name})")), 0, "{name}");
        }
        assert_eq!(broken("# Here\n[a](#here) [b](#there)"), 1);
    }

    #[test]
    fn comment_that_refers_to_a_missing_page() {
        let comment = file("a.rs", "// See docs/a.md, docs/adr/ and docs/b-c.md.\n");
        assert_eq!(missing_pages(&comment, |path| path == "docs/a.md").len(), 1);
        assert!(missing_pages(&comment, |_| true).is_empty());
    }

    #[test]
    fn missing_test() {
        let page = file("docs/a.md", "`a_name` and `the_log_is_whole` in `a_b_c_d.rs`\n");
        assert_eq!(missing_tests(&page, &[file("a.rs", "fn the_log_is_wholesome() {}")]).len(), 1);
        assert!(missing_tests(&page, &[file("a.rs", "fn the_log_is_whole() {}")]).is_empty());
    }

    #[test]
    fn page_missing_from_the_index() {
        let pages = [
            file("docs/README.md", "[a](guides/a.md#top) and `reference/a.md`"),
            file("docs/guides/a.md", "[a](../reference/a.md)"),
            file("docs/reference/a.md", ""),
            file("docs/adr/0001-why.md", ""),
            file("tests/fuzz/README.md", ""),
        ];
        assert_eq!(unlisted(&pages), ["docs/reference/a.md: docs/README.md does not link to it"]);
    }

    #[test]
    fn unlinked_page_of_results() {
        let pages = [file("docs/performance/a.md", "see b.md"), file("docs/performance/b.md", "")];
        assert_eq!(
            unlinked_results(&pages, &pages),
            ["docs/performance/a.md: nothing links to it"]
        );
    }
}
