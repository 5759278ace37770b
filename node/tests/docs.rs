//! Tests of the documentation: links resolve, the manual and comments use the usual terms, the pages and sections that
//! comments cite exist, and every ERROR log message has an entry in docs/errors.

use std::{
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("node has a parent directory").to_owned()
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

/// Collects the files with this extension below a directory, skipping build output, installed packages and hidden
/// directories.
fn files(dir: &Path, extension: &str, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
        let path = entry.expect("readable").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() {
            // sled is vendored upstream code (decision 52).
            if !["target", "node_modules", "sled"].contains(&name.as_str()) && !name.starts_with('.') {
                files(&path, extension, into);
            }
        } else if path.extension().is_some_and(|e| e == extension) {
            into.push(path);
        }
    }
}

fn pages() -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for dir in ["docs", "cluster-tests", "helm", "node"] {
        files(&root().join(dir), "md", &mut pages);
    }
    pages.extend(["README.md", "CHANGELOG.md"].map(|name| root().join(name)));
    pages
}

/// Text outside of fenced code.
fn prose(page: &str) -> String {
    page.split("```").step_by(2).collect::<Vec<_>>().join("\n")
}

/// Returns the anchor that common Markdown renderers generate for a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn anchors(page: &str) -> Vec<String> {
    let prose = prose(page);
    prose
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| anchor(line.trim_start_matches('#')))
        .collect()
}

#[test]
fn links_resolve() {
    let mut wrong = Vec::new();
    for page in pages() {
        let text = read(&page);
        for link in prose(&text).split("](").skip(1) {
            let link = link.split(')').next().unwrap_or_default();
            if link.starts_with("http") {
                continue;
            }
            let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                file => page.parent().expect("a page has a parent directory").join(file),
            };
            let found = target.exists()
                && (fragment.is_empty() || anchors(&read(&target)).iter().any(|anchor| anchor == fragment));
            if !found {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn referenced_files_exist() {
    let tops = ["node/", "docs/", "proto/", "cluster-tests/", ".ci/"];
    // Tools that a script installs on demand are missing before its first run.
    let made = |path: &str| path.split('/').any(|part| part == ".tools");
    let mut wrong = Vec::new();
    for page in pages() {
        for code in prose(&read(&page)).split('`').skip(1).step_by(2) {
            let named = tops.iter().any(|top| code.starts_with(top)) && !code.contains([' ', '<', '*']);
            if named && !made(code) && !root().join(code).exists() {
                wrong.push(format!("{}: {code}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Words that are never right in the manual or a comment, with their replacements (docs/style.md).
const UNUSUAL_WORDS: [(&str, &str); 4] = [
    ("octet", "byte"),
    ("folder", "directory"),
    ("time limit", "timeout"),
    ("needs a hand", "needs attention"),
];

/// Returns the unusual words in a page. Code, which includes quoted output, is exempt.
fn unusual_words(page: &str) -> Vec<(&'static str, &'static str)> {
    let prose = prose(page).to_lowercase();
    let words: Vec<&str> = prose.split('`').step_by(2).flat_map(str::split_whitespace).collect();
    let text = words.join(" ");
    UNUSUAL_WORDS.into_iter().filter(|(word, _)| text.contains(word)).collect()
}

#[test]
fn the_manual_uses_the_usual_words() {
    let mut wrong = Vec::new();
    for page in pages() {
        for (word, replacement) in unusual_words(&read(&page)) {
            wrong.push(format!("{}: write {replacement:?} instead of {word:?}", page.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn comments_use_the_usual_words() {
    let mut sources = Vec::new();
    for directory in ["node/src", "node/tests", "node/crates", "proto", "cluster-tests"] {
        files(&root().join(directory), "rs", &mut sources);
    }
    let mut wrong = Vec::new();
    for source in sources {
        for (line, comment) in comments("rs", &read(&source)) {
            for (word, replacement) in unusual_words(&comment) {
                wrong.push(format!("{}:{line}: write {replacement:?} instead of {word:?}", source.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn unusual_words_are_found_only_outside_of_code() {
    let page = "A Time\nlimit for `application/octet-stream`.\n```text\nfolder\n```\n";
    assert_eq!(unusual_words(page), [("time limit", "timeout")]);
}

/// Returns the messages of the `error!(...)` calls in a source file: the last string literal of each call.
fn error_messages(source: &str) -> Vec<String> {
    let production = source.split("#[cfg(test)]").next().unwrap_or_default();
    let code: Vec<&str> = production.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n");
    code.match_indices("error!(")
        .filter(|(at, _)| !code[..*at].ends_with(|c: char| c.is_alphanumeric() || c == '_'))
        .map(|(at, _)| {
            let call = &code[at..];
            let call = &call[..end_of_call(call)];
            call.rsplit('"').nth(1).unwrap_or_default().to_owned()
        })
        .collect()
}

/// Returns the position after the closing parenthesis of a macro call. Parentheses in strings are ignored.
fn end_of_call(call: &str) -> usize {
    let mut depth = 0_usize;
    let mut quoted = false;
    let mut escaped = false;
    for (at, c) in call.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => quoted = !quoted,
            '(' if !quoted => depth += 1,
            ')' if !quoted => {
                depth -= 1;
                if depth == 0 {
                    return at + 1;
                }
            }
            _ => {}
        }
    }
    call.len()
}

#[test]
fn every_error_log_message_is_documented() {
    let entries: String = read(&root().join("docs/errors/README.md"))
        .lines()
        .filter(|line| line.starts_with("###"))
        .map(|line| format!("{line}\n"))
        .collect();
    let mut sources = Vec::new();
    files(&root().join("node/src"), "rs", &mut sources);
    for entry in fs::read_dir(root().join("node/crates")).expect("node/crates is there") {
        files(&entry.expect("readable").path().join("src"), "rs", &mut sources);
    }
    let mut messages = 0;
    let mut wrong = Vec::new();
    for source in sources {
        for message in error_messages(&read(&source)) {
            messages += 1;
            if !entries.contains(&format!("`{message}`")) {
                wrong
                    .push(format!("{}: {message:?} has no entry in docs/errors/README.md", source.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(messages > 5, "too few messages: the sources were not found, or their format has changed");
}

#[test]
fn messages_are_found_in_calls_of_every_form() {
    let source = r#"
        tracing::error!(shard = x(1), %panic, "one (of them) failed");
        // error!("not code");
        error!("two");
        my_error!("not a log line");
        error!(
            error = &e as &dyn Error,
            "three"
        );
        #[cfg(test)]
        error!("a test");
    "#;
    assert_eq!(error_messages(source), ["one (of them) failed", "two", "three"]);
}

/// Returns the comments in a file as blocks of adjacent lines, each with the number of its first line. In files other
/// than Rust, comments follow `#`. In a CSV file every line counts, because its notes are fields.
fn comments(extension: &str, text: &str) -> Vec<(usize, String)> {
    let mark = match extension {
        "rs" => "//",
        "csv" => "",
        _ => "#",
    };
    let mut blocks: Vec<(usize, String)> = Vec::new();
    let mut last = 0;
    for (number, line) in (1..).zip(text.lines()) {
        let Some(comment) = comment(line, mark) else { continue };
        match blocks.last_mut() {
            Some((_, block)) if last + 1 == number && !mark.is_empty() => {
                block.push(' ');
                block.push_str(comment);
            }
            _ => blocks.push((number, comment.to_owned())),
        }
        last = number;
    }
    blocks
}

/// Returns the comment in a line. The marker must start the line or follow whitespace, which excludes the `//` in a
/// URL.
fn comment<'a>(line: &'a str, mark: &str) -> Option<&'a str> {
    let (at, _) = line
        .match_indices(mark)
        .find(|(at, _)| line[..*at].chars().next_back().is_none_or(char::is_whitespace))?;
    Some(line[at..].trim_start_matches(['/', '!', '#']).trim())
}

/// Lists the pages, sections and interpretations of the standard that a comment cites but that do not exist. `page`
/// returns the text of a page, given its path from the repository root.
fn wrong_references(comment: &str, page: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut named = Vec::new();
    let words: Vec<&str> = comment.split_whitespace().collect();
    for (at, word) in words.iter().enumerate() {
        let Some((path, _)) = word.split_once(".md") else { continue };
        let path = format!("{}.md", path.trim_start_matches(|c: char| !c.is_alphanumeric() && c != '.'));
        let Some(text) = page(&path) else {
            wrong.push(format!("{path} does not exist"));
            continue;
        };
        let section =
            words.get(at + 1).map_or("", |next| next.trim_end_matches(|c: char| !c.is_alphanumeric()));
        let numbered = path.starts_with("docs/standard/")
            && !word.ends_with([',', ';', ')', '.', ':'])
            && section.starts_with(|c: char| c.is_ascii_digit());
        if numbered && !has_section(&text, section) {
            wrong.push(format!("{path} has no section {section}"));
        }
        named.push(text);
    }
    for reading in words.iter().filter_map(|word| reading(word)) {
        if !named.iter().any(|text| has_reading(text, reading)) {
            wrong.push(format!("{reading} is not in any page that the comment cites"));
        }
    }
    wrong
}

/// Returns the word without its surrounding punctuation if it identifies an interpretation of the standard (`D-` and a
/// number).
fn reading(word: &str) -> Option<&str> {
    let word = word.trim_matches(|c: char| !c.is_alphanumeric());
    let digits = word.strip_prefix("D-")?;
    (!digits.is_empty() && digits.chars().all(|c| c.is_ascii_digit())).then_some(word)
}

/// Returns true if a page has a heading with this number, or the list below a heading has this step: 11.6 is step 6 of 11.
fn has_section(page: &str, number: &str) -> bool {
    let numbered = |line: &str, number: &str| {
        let heading = line.trim_start_matches('#').trim_start();
        line.starts_with('#')
            && heading.split(' ').next().is_some_and(|first| first.trim_end_matches('.') == number)
    };
    if page.lines().any(|line| numbered(line, number)) {
        return true;
    }
    let Some((section, step)) = number.rsplit_once('.') else { return false };
    let below = page.lines().skip_while(|line| !numbered(line, section)).skip(1);
    below.take_while(|line| !line.starts_with('#')).any(|line| line.starts_with(&format!("{step}. ")))
}

/// Returns true if a page lists this interpretation in a table, or links to it.
fn has_reading(page: &str, reading: &str) -> bool {
    page.contains(&format!("| {reading} |")) || page.contains(&format!("[{reading}]("))
}

#[test]
fn pages_cited_in_comments_exist() {
    let page = |path: &str| fs::read_to_string(root().join(path)).ok();
    let mut wrong = Vec::new();
    for extension in ["rs", "toml", "sh", "py", "csv"] {
        let mut sources = Vec::new();
        files(&root(), extension, &mut sources);
        for source in sources {
            for (line, comment) in comments(extension, &read(&source)) {
                for what in wrong_references(&comment, &page) {
                    wrong.push(format!("{}:{line}: {what}", source.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} broken references:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn broken_references_are_detected() {
    let page = |path: &str| {
        let text = "## 8. Notify\n\n### 8.3 Contents\n1. One\n2. Two\n\n| D-12 | full update | removes |\n";
        (path == "docs/standard/procedures.md").then(|| text.to_owned())
    };
    let check = |comment: &str| wrong_references(comment, &page).join("; ");

    assert_eq!(check("as docs/standard/procedures.md 8.3 says (docs/standard/procedures.md D-12)."), "");
    assert_eq!(check("(`docs/standard/procedures.md` 8), docs/standard/procedures.md 8.3.2"), "");
    assert_eq!(
        check("docs/standard/procedures.md 8.4: a notify"),
        "docs/standard/procedures.md has no section 8.4"
    );
    assert_eq!(
        check("docs/standard/procedures.md 8.3.3"),
        "docs/standard/procedures.md has no section 8.3.3"
    );
    assert_eq!(check("docs/standard/procedures.md D-13"), "D-13 is not in any page that the comment cites");
    assert_eq!(check("kept (D-12)"), "D-12 is not in any page that the comment cites");
    assert_eq!(check("(procedures.md 8.3)"), "procedures.md does not exist");
}

#[test]
fn comments_are_found_in_lines() {
    let rust = ["//! One", "//! two.", "let url = \"http://host/a.md\"; // three", "", "/// Four"].join("\n");
    let found = comments("rs", &rust);
    assert_eq!(found, [(1, "One two. three".to_owned()), (5, "Four".to_owned())]);
    assert_eq!(comments("toml", "a = 1 # one\nb = 2"), [(1, "one".to_owned())]);
}
