//! Tests that the settings are consistent between the code, docs/configuration.md and the chart's schema.
//!
//! `BANYAN_GOLDEN=rewrite cargo test -p banyan --test settings` writes the sections of node.toml into the schema. The
//! rest of the schema is derived from the documentation: `helm/check --bless` writes all of it.

use banyan::config::{
    Config, Delivery, Placement, PolicySettings, Raft, Request, SectionKey, Storage, Subtree, ValueType,
    gateway,
};
use banyan_program::settings_file;
use documented::DocumentedFields;
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeMap,
    fmt::Debug,
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

/// Sections of node.toml whose keys are available as `SectionKey` tables.
const SECTIONS: &[(&str, &[SectionKey])] = &[
    ("raft", Raft::KEYS),
    ("placement", Placement::KEYS),
    ("storage", Storage::KEYS),
    ("subtree", Subtree::KEYS),
    ("policy", PolicySettings::KEYS),
    ("request", Request::KEYS),
    ("delivery", Delivery::KEYS),
];

/// Old names that the parser still accepts.
const ALIASES: [&str; 1] = ["founders"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("node has a parent directory").to_owned()
}

fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Collects the settings below a table, or the setting itself if it is not a table. Relies on the parser listing a
/// table's keys when it encounters an unknown key.
fn add_settings<T: DeserializeOwned + Debug>(name: &str, into: &mut Vec<String>) {
    const UNKNOWN: &str = "no_such_key = 1";
    let as_table = match name {
        "" => UNKNOWN.to_owned(),
        name => format!("{name} = {{ {UNKNOWN} }}"),
    };
    let as_list = format!("{name} = [{{ {UNKNOWN} }}]");
    let listed = [as_table, as_list].iter().find_map(|text| {
        let refusal = toml::from_str::<T>(text).expect_err("an unknown key");
        let keys = refusal.message().strip_prefix("unknown field `no_such_key`, expected ")?;
        Some(
            keys.split('`')
                .skip(1)
                .step_by(2)
                .filter(|key| !ALIASES.contains(key))
                .map(str::to_owned)
                .collect::<Vec<_>>(),
        )
    });
    match listed {
        Some(keys) if name.is_empty() => keys.iter().for_each(|key| add_settings::<T>(key, into)),
        Some(keys) => keys.iter().for_each(|key| add_settings::<T>(&format!("{name}.{key}"), into)),
        None => into.push(name.to_owned()),
    }
}

/// Returns the names and defaults in the tables below a heading of docs/configuration.md. The default is in the
/// second-to-last column; a row may describe several settings.
fn documented(heading: &str) -> Vec<(String, String)> {
    let page = read("docs/configuration.md");
    let (_, part) = page.split_once(&format!("\n## {heading}\n")).expect("a heading for each program");
    let part = part.split("\n## ").next().unwrap_or_default();
    let mut section = "";
    let mut rows = Vec::new();
    for line in part.lines() {
        if let Some((name, _)) = line.strip_prefix("`[").and_then(|rest| rest.split_once(']')) {
            section = name;
        }
        if !line.starts_with("| `") || line.starts_with("| `--") {
            continue;
        }
        let cells: Vec<&str> = line.trim_matches('|').split(" | ").map(str::trim).collect();
        let names: Vec<&str> = cells[0].split('`').skip(1).step_by(2).collect();
        let defaults = cells[cells.len() - 2].splitn(names.len(), ", ");
        for (name, default) in names.iter().zip(defaults) {
            let is_complete = section.is_empty() || name.contains('.');
            let name = if is_complete { (*name).to_owned() } else { format!("{section}.{name}") };
            rows.push((name, default.to_owned()));
        }
    }
    rows
}

/// Converts a documented default (`10,000`, `8 MiB`, `` `/m2m` ``) to its TOML form; `None` if it is described in
/// words.
fn literal(default: &str) -> Option<String> {
    let text = default.trim_matches('`');
    let (digits, unit) = text.split_once(' ').unwrap_or((text, ""));
    if let Ok(number) = digits.replace(',', "").parse::<u64>() {
        let units = ["", "KiB", "MiB", "GiB"];
        let power = units.iter().position(|known| *known == unit).expect("a known unit");
        return Some((number << (10 * power)).to_string());
    }
    let is_code = default.len() == text.len() + 2;
    match text {
        "true" | "false" => Some(text.to_owned()),
        // Already in TOML form: a quoted string or a list.
        _ if text.starts_with(['"', '[']) => Some(text.to_owned()),
        _ if is_code && !text.contains('`') => Some(format!("{text:?}")),
        _ => None,
    }
}

/// Checks that the tables below a heading have exactly one row for each setting, in the order of the code, and that
/// each documented default matches the code. `elsewhere` lists the tables and keys that are not described below this heading.
/// `effect` returns the settings that result from a line that sets the named setting.
fn check<T: DeserializeOwned + Default + Debug>(
    heading: &str,
    elsewhere: &[&str],
    effect: impl Fn(&str, &str) -> String,
) {
    let rows = documented(heading);
    let table = |name: &String| name.rsplit_once('.').map(|(table, _)| table.to_owned());
    let mut expected = Vec::new();
    add_settings::<T>("", &mut expected);
    expected.retain(|name| !elsewhere.contains(&name.split('.').next().unwrap_or_default()));
    expected.sort_by_key(table);
    let mut names: Vec<String> = rows.iter().map(|(name, _)| name.clone()).collect();
    names.sort_by_key(table);
    assert_eq!(
        names, expected,
        "docs/configuration.md, {heading}: rows (left) and settings in the code (right)"
    );

    let unset = format!("{:?}", T::default());
    for (name, default) in &rows {
        // `listen` as the default of `advertise` refers to another setting and is not a literal.
        let written =
            literal(default).filter(|_| !names.iter().any(|other| other == default.trim_matches('`')));
        if let Some(value) = written {
            let line = format!("{name} = {value}");
            let is_default = effect(name, &line) == effect(name, "");
            assert!(is_default, "docs/configuration.md, {heading}: {line} is not the default of the code");
            continue;
        }
        // Described in words, so the code must have no value.
        let key = name.rsplit('.').next().unwrap_or_default();
        // An entry of a list has no default, and may share the name of a key with its section.
        let in_code = unset.split_once(&format!(" {key}: ")).filter(|_| !name.starts_with("mqtt.keep."));
        let in_code = in_code.map_or("None", |(_, value)| value);
        let is_unset = ["None", "[]", "\"\""].iter().any(|nothing| in_code.starts_with(nothing));
        assert!(is_unset, "docs/configuration.md, {heading}: {name} has a default, not {default:?}");
    }
}

fn parse<T: DeserializeOwned>(text: &str) -> T {
    toml::from_str(text).unwrap_or_else(|error| panic!("{text}: {}", error.message()))
}

#[test]
fn a_node_has_the_documented_settings() {
    const SOUND: &str =
        "data = \"d\"\nlisten = \"127.0.0.1:7000\"\nfounders = [\"127.0.0.1:7000\"]\nplaintext = true\n";
    // The files of `[tls]` are described in prose instead of a table.
    check::<Config>("Node", &["tls"], |name, line| {
        let is_in_section = SECTIONS.iter().any(|(section, _)| name.split('.').next() == Some(*section));
        if is_in_section {
            // A section's defaults are defined by the module that uses it, so they appear only in the validated
            // settings.
            let checked = parse::<Config>(&format!("{SOUND}{line}")).check();
            format!("{:?}", checked.unwrap_or_else(|error| panic!("{line}: {error}")))
        } else {
            format!("{:?}", parse::<Config>(line))
        }
    });
}

#[test]
fn a_gateway_has_the_documented_settings() {
    // These settings are documented for the node and the edge.
    let mut elsewhere = vec!["policy", "storage", "delivery", "credentials", "coap"];
    let own = gateway::Config::FIELD_NAMES;
    elsewhere.extend(banyan_edge::Config::FIELD_NAMES.iter().filter(|key| !own.contains(key)));
    check::<gateway::Config>("banyan gateway", &elsewhere, |_, line| {
        format!("{:?}", parse::<gateway::Config>(line))
    });
}

#[test]
fn an_edge_has_the_documented_settings() {
    check::<banyan_edge::Config>("banyan edge", &[], |_, line| {
        format!("{:?}", parse::<banyan_edge::Config>(line))
    });
}

/// Checks that each size or duration setting below a heading accepts a string with a unit.
fn check_units<T: DeserializeOwned + Debug>(heading: &str) {
    let mut checked = 0;
    for (name, default) in documented(heading) {
        let (text, number) = match name.rsplit('_').next() {
            _ if name.contains("bytes") || default.ends_with("iB") => ("2 KiB", 2_048),
            Some("ms") => ("3 s", 3_000),
            Some("s") => ("3 min", 180),
            Some("days") => ("2 weeks", 14),
            _ => continue,
        };
        let read = |value: &str| {
            let line = match name.strip_prefix("mqtt.keep.") {
                Some(key) => format!("mqtt.keep = [{{ topics = 'a', {key} = {value} }}]"),
                None => format!("{name} = {value}"),
            };
            format!("{:?}", settings_file::parse::<T>(&line).unwrap_or_else(|why| panic!("{line}: {why}")))
        };
        assert_eq!(read(&format!("{text:?}")), read(&number.to_string()), "{name}");
        checked += 1;
    }
    assert!(checked > 0, "{heading} has such settings");
}

#[test]
fn sizes_and_durations_accept_units() {
    check_units::<Config>("Node");
    check_units::<gateway::Config>("banyan gateway");
    check_units::<banyan_edge::Config>("banyan edge");
}

/// Returns a printed settings file without the `#` before defaults.
fn with_defaults(file: &str) -> String {
    let lines =
        file.lines().map(|line| match line.strip_prefix('#').and_then(|line| line.split_once(" = ")) {
            Some((name, value)) if !name.contains(' ') && !value.is_empty() => format!("{name} = {value}"),
            _ => line.to_owned(),
        });
    lines.collect::<Vec<_>>().join("\n")
}

/// Checks that a printed settings file has a line for each setting.
fn check_printed<T: DeserializeOwned + Debug>(file: &str) {
    let mut expected = Vec::new();
    add_settings::<T>("", &mut expected);
    let mut table = String::new();
    let mut printed = Vec::new();
    for line in file.lines().map(|line| line.trim_start_matches('#')) {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            table = format!("{name}.");
        } else if let Some((name, _)) = line.split_once(" =").filter(|(name, _)| !name.contains(' ')) {
            // The printed file keeps the name that all releases accept.
            let name = if name == "founders" { "initial_members" } else { name };
            printed.push(format!("{table}{name}"));
        }
    }
    // The settings of a list's entries are covered by the list's own line.
    let is_printed = |name: &String| {
        printed.contains(name)
            || name.rsplit_once('.').is_some_and(|(list, _)| printed.iter().any(|line| line == list))
    };
    let missing: Vec<&String> = expected.iter().filter(|name| !is_printed(name)).collect();
    assert!(missing.is_empty(), "{missing:?} in\n{file}");
}

#[test]
fn the_printed_settings_are_the_effective_ones() {
    const SOUND: &str = "data = \"d\"\nlisten = \"127.0.0.1:7000\"\nfounders = [\"127.0.0.1:7000\"]\nplaintext = true\n\
        raft.heartbeat_ms = 150\npolicy.announce_all = true\n";
    let node: Config = parse(SOUND);
    let printed = node.to_file().expect("a file");
    check_printed::<Config>(&printed);
    assert_eq!(format!("{:?}", parse::<Config>(&printed)), format!("{node:?}"));
    let effect = |config: &Config| format!("{:?}", config.check().expect("sound settings"));
    assert_eq!(effect(&parse(&with_defaults(&printed))), effect(&node));

    let edge: banyan_edge::Config = parse("nodes = [\"n:1\"]\nmid.links = \"own\"\negress.slots = 3\n");
    let printed = edge.to_file().expect("a file");
    check_printed::<banyan_edge::Config>(&printed);
    for file in [&printed, &with_defaults(&printed)] {
        assert_eq!(format!("{:?}", parse::<banyan_edge::Config>(file)), format!("{edge:?}"));
    }

    let gateway: gateway::Config =
        parse("scl_id = \"gw\"\nstorage.log_bytes_max = 1\nplain_forms = true\negress.slots = 3\n");
    let printed = gateway.to_file().expect("a file");
    check_printed::<gateway::Config>(&printed);
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    for file in [&printed, &with_defaults(&printed)] {
        let read: gateway::Config = parse(file);
        assert_eq!(format!("{:?}", read.node(any, any).storage.log_bytes_max), "Some(1)");
        assert_eq!(format!("{:?}", read.edge(&[])), format!("{:?}", gateway.edge(&[])));
    }
}

#[test]
fn a_gateway_uses_less_memory_as_documented() {
    let page = read("docs/configuration.md");
    let (_, list) = page.split_once("gateway uses less memory by default: ").expect("the gateway's defaults");
    let words: Vec<&str> = list.split(".\n").next().unwrap_or_default().split('`').skip(1).collect();
    let lines = words.chunks(2).map(|pair| {
        let value = literal(pair[1].trim_matches([' ', ',', '\n'])).expect("a size");
        format!("storage.{} = {value}\n", pair[0])
    });
    let documented: Config = parse(&lines.collect::<String>());
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let used = gateway::Config::default().node(any, any);
    assert_eq!(format!("{:?}", documented.storage), format!("{:?}", used.storage));
}

#[test]
fn comments_state_the_documented_defaults() {
    let rows: BTreeMap<String, String> = documented("Node").into_iter().collect();
    for (section, keys) in SECTIONS {
        for key in *keys {
            let name = format!("{section}.{}", key.name);
            let (_, stated) = key.comment.rsplit_once("Default ").expect("a comment that states the default");
            let stated = literal(stated.split(['.', ':', '(']).next().unwrap_or_default().trim());
            assert!(stated.is_some(), "{name}: {}", key.comment);
            assert_eq!(stated, rows.get(&name).and_then(|default| literal(default)), "{name}");
        }
    }
}

/// Returns the schema of a section, as `helm/check --bless` writes it.
fn section_schema(keys: &[SectionKey]) -> String {
    let property = |key: &SectionKey| {
        let words: Vec<&str> = key.name.split('_').collect();
        let value = match key.value_type {
            ValueType::Integer if words.contains(&"bytes") => "\"$ref\": \"#/definitions/size\"",
            ValueType::Integer if matches!(words[..], [.., "ms" | "s" | "days"]) => {
                "\"$ref\": \"#/definitions/duration\""
            }
            ValueType::Integer => "\"type\": \"integer\",\n      \"minimum\": 0",
            ValueType::Boolean => "\"type\": \"boolean\"",
        };
        format!("    \"{}\": {{\n      {value}\n    }}", key.name)
    };
    let properties: Vec<String> = keys.iter().map(property).collect();
    format!(
        "{{\n  \"type\": \"object\",\n  \"additionalProperties\": false,\n  \"properties\": {{\n{}\n  }}\n}}",
        properties.join(",\n")
    )
}

#[test]
fn the_charts_schema_has_the_sections_of_the_code() {
    const FILE: &str = "helm/banyan/values.schema.json";
    let golden = read(FILE);
    // `node.config` is the first key with this name at this depth.
    let (before, after) = golden.split_once("\n        \"config\": {\n").expect("node.config");
    let mut schema = after.to_owned();
    for (section, keys) in SECTIONS {
        let indent = "\n            ";
        let start = format!("{indent}\"{section}\": ");
        let from = schema.find(&start).unwrap_or_else(|| panic!("{section}: helm/check --bless adds it"))
            + start.len();
        let end = format!("{indent}}}");
        let to = from + schema[from..].find(&end).expect("the end of the section") + end.len();
        schema.replace_range(from..to, &section_schema(keys).replace('\n', indent));
    }
    let written = format!("{before}\n        \"config\": {{\n{schema}");
    if std::env::var("BANYAN_GOLDEN").is_ok_and(|value| value == "rewrite") {
        fs::write(root().join(FILE), &written).expect("the chart is writable");
        return;
    }
    assert!(written == golden, "{FILE} does not match the code: regenerate it with BANYAN_GOLDEN=rewrite");
}
