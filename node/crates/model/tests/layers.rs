//! Checks the crate's layering: `lib.rs` lists the layers in reading order, and no layer uses a later one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// Modules in `lib.rs` that are not layers: the aliases for earlier releases, and the test fixture.
const OUTSIDE: [&str; 2] = ["renamed", "fixture"];

/// The names in the crate's root, each with the position of its layer.
struct Layers(BTreeMap<String, usize>);

impl Layers {
    /// Parses the `mod` and `use` items of `lib.rs`.
    fn read() -> Layers {
        let text = read(&src().join("lib.rs"));
        let lib = tokens(&text);
        let mut count = 0;
        let mut layers = BTreeMap::new();
        for at in 0..lib.len() {
            match &lib[at..] {
                ["mod", module, ..] if !OUTSIDE.contains(module) => {
                    count += 1;
                    layers.insert((*module).to_owned(), count);
                }
                ["use", module, "::", names @ ..] => {
                    let layer = layers[*module];
                    layers.extend(first_names(names).into_iter().map(|name| (name.to_owned(), layer)));
                }
                _ => {}
            }
        }
        Layers(layers)
    }

    /// Returns the names that a module imports from later layers.
    fn forbidden<'a>(&self, module: &[&str], source: &'a str) -> Vec<&'a str> {
        let own = self.0[module[0]];
        let mut names = from_root(&tokens(source), module.len());
        names.retain(|name| !OUTSIDE.contains(name) && self.0.get(*name).is_none_or(|layer| *layer > own));
        names
    }
}

/// Returns the names that the code imports from the crate root, through `crate::` or through `depth` times `super::`.
fn from_root<'a>(code: &[&'a str], depth: usize) -> Vec<&'a str> {
    let to_root = ["super", "::"].repeat(depth);
    let mut found = Vec::new();
    for at in 0..code.len() {
        let rest = &code[at..];
        if let Some(path) = rest.strip_prefix(&["crate", "::"]).or_else(|| rest.strip_prefix(&to_root[..])) {
            found.extend(first_names(path));
        }
    }
    found
}

/// Returns the names that the code imports from the module `depth` levels above it.
fn from_super<'a>(code: &[&'a str], depth: usize) -> Vec<&'a str> {
    let way = ["super", "::"].repeat(depth);
    let starts = |at: usize| at < 2 || code[at - 2..at] != ["super", "::"];
    let paths = (0..code.len()).filter(|at| starts(*at)).filter_map(|at| code[at..].strip_prefix(&way[..]));
    paths.filter(|path| path[0] != "super").flat_map(first_names).collect()
}

/// Returns the first name of a path, or of each path in `{a::b, c}`.
fn first_names<'a>(path: &[&'a str]) -> Vec<&'a str> {
    if path[0] != "{" {
        return vec![path[0]];
    }
    let mut depth = 0;
    let mut names = Vec::new();
    for pair in path.windows(2) {
        match pair[0] {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        match pair {
            _ if depth == 0 => break,
            ["{" | ",", name] if depth == 1 && *name != "}" => names.push(*name),
            _ => {}
        }
    }
    names
}

/// Splits code into words, `::` and single characters. Skips tests and whole-line comments.
fn tokens(source: &str) -> Vec<&str> {
    let production = source.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let mut tokens = Vec::new();
    for mut rest in production.lines().map(str::trim_start).filter(|line| !line.starts_with("//")) {
        while let Some(first) = rest.chars().next() {
            let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let length = match word {
                0 if rest.starts_with("::") => 2,
                0 => first.len_utf8(),
                _ => word,
            };
            tokens.push(&rest[..length]);
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

fn src() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

/// Collects the source files in a directory, recursively.
fn sources(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            sources(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push(path);
        }
    }
}

#[test]
fn a_layer_uses_no_later_one() {
    let layers = Layers::read();
    let mut files = Vec::new();
    let mut wrong = Vec::new();
    sources(&src(), &mut files);
    for file in files {
        let module = file.strip_prefix(src()).expect("found there").with_extension("");
        let module: Vec<&str> =
            module.iter().map(|name| name.to_str().expect("a module has a name")).collect();
        if module == ["lib"] || OUTSIDE.contains(&module[0]) || module.ends_with(&["tests"]) {
            continue;
        }
        for name in layers.forbidden(&module, &read(&file)) {
            wrong.push(format!("{}: {name} belongs to a later layer", file.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_forbidden_import_is_found_however_it_is_written() {
    let layers = Layers::read();
    let check = |source: &str, expected: &[&str]| {
        assert_eq!(layers.forbidden(&["stored", "tree"], source), expected, "{source}");
    };
    check("use crate::{\n    Path,\n    path::{Slot, SubtreeRoot},\n    group::members,\n};", &["group"]);
    check("use crate::\n    Command;", &["Command"]);
    check("fn f() { super::super::apply::apply() }", &["apply"]);
    check("// crate::query\nuse crate::{key::Key, renamed::tree::*};\nuse super::key::Range;", &[]);
}

/// Maps each name in the crate root to the module that defines it.
fn owners() -> BTreeMap<String, String> {
    let text = read(&src().join("lib.rs"));
    let lib = tokens(&text);
    let mut owners = BTreeMap::new();
    for at in 0..lib.len() {
        match &lib[at..] {
            // A layer re-exports modules, each of which is its own owner.
            ["use", layer, ..] if src().join(layer).is_dir() => {}
            ["use", module, "::", names @ ..] => {
                let own = |name: &str| (name.to_owned(), (*module).to_owned());
                owners.extend(first_names(names).into_iter().map(own));
            }
            _ => {}
        }
    }
    owners
}

/// Repeatedly removes the modules that depend on no remaining module. Returns the rest: cycles and their dependents.
fn cycles(mut uses: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let free: Vec<String> =
            uses.iter().filter(|(_, used)| used.is_empty()).map(|(name, _)| name.clone()).collect();
        if free.is_empty() {
            return uses;
        }
        uses.retain(|name, _| !free.contains(name));
        uses.values_mut().for_each(|used| used.retain(|name| !free.contains(name)));
    }
}

#[test]
fn modules_of_a_layer_have_no_dependency_cycle() {
    let owners = owners();
    let mut layers: BTreeMap<String, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
    let mut files = Vec::new();
    sources(&src(), &mut files);
    for file in files {
        let path = file.strip_prefix(src()).expect("found there").with_extension("");
        let path: Vec<&str> = path.iter().map(|name| name.to_str().expect("a module has a name")).collect();
        let [layer, module, ..] = path[..] else { continue };
        if path.ends_with(&["tests"]) {
            continue;
        }
        let text = read(&file);
        let code = tokens(&text);
        let used = from_root(&code, path.len()).into_iter().chain(from_super(&code, path.len() - 1));
        let used =
            used.map(|name| owners.get(name).map_or(name, String::as_str)).filter(|used| *used != module);
        let uses = layers.entry(layer.to_owned()).or_default().entry(module.to_owned()).or_default();
        uses.extend(used.map(str::to_owned));
    }
    for (layer, mut uses) in layers {
        let modules: BTreeSet<String> = uses.keys().cloned().collect();
        uses.values_mut().for_each(|used| used.retain(|name| modules.contains(name)));
        let cycles = cycles(uses);
        assert!(cycles.is_empty(), "{layer}: {cycles:#?}");
    }
}

#[test]
fn a_cycle_is_detected() {
    let uses =
        |name: &str, used: &[&str]| (name.to_owned(), used.iter().map(|name| (*name).to_owned()).collect());
    let modules = [uses("a", &["b"]), uses("b", &["c"]), uses("c", &["b", "d"]), uses("d", &[])];
    assert_eq!(cycles(BTreeMap::from(modules)).into_keys().collect::<Vec<_>>(), ["a", "b", "c"]);
}
