//! Random topics and filters, compared with the rules of the standard.

use super::*;
use banyan_model::{ResourceType, holds};
use proptest::{collection::vec, prelude::*, sample::select};

const SPACES: &str = r#"spaces = [
    { root = "fleet", members = ["plug"] },
    { root = "large", members = ["meter"], partitions = 3, partition_level = 2 },
]"#;
const CLIENTS: [&str; 5] = [OPERATOR, HOME, GATEWAY, "/m2m/applications/plug", "/m2m/applications/meter"];

/// The matching rules of MQTT 5, 4.7.
fn standard_matches(filter: &str, topic: &str) -> bool {
    fn levels(filter: &[&str], topic: &[&str]) -> bool {
        match (filter, topic) {
            (["#"], _) | ([], []) => true,
            ([wanted, filter @ ..], [level, topic @ ..]) => {
                (*wanted == "+" || wanted == level) && levels(filter, topic)
            }
            _ => false,
        }
    }
    !(topic.starts_with('$') && filter.starts_with(['+', '#']))
        && levels(&filter.split('/').collect::<Vec<_>>(), &topic.split('/').collect::<Vec<_>>())
}

fn level() -> impl Strategy<Value = String> + Clone {
    let words =
        ["", ".", "..", "a", "b", "$x", "$mqtt", "subscriptions", "mgmtObjs", "creationTime", "{id}", "%2F"];
    let long = ["x".repeat(255), "x".repeat(256), "x".repeat(257), format!("${}", "€".repeat(85))];
    let levels: Vec<String> = words.map(str::to_owned).into_iter().chain(long).collect();
    (select(&["", "", "", "~", "~~"][..]), select(levels))
        .prop_map(|(tildes, level)| format!("{tildes}{level}"))
}

/// Returns a topic, and a filter that is derived from it so that it often matches.
fn topic_and_filter() -> impl Strategy<Value = (String, String)> {
    let pair = (level(), level(), 0..40);
    let pairs = prop_oneof![3 => vec(pair.clone(), 1..5), 1 => vec(pair, 26..33)];
    let texts = (pairs, 0..3_usize, select(&["", "", "#", "#", "+"][..])).prop_map(|(pairs, cut, last)| {
        let topic: Vec<&str> = pairs.iter().map(|(level, ..)| level.as_str()).collect();
        let filter =
            pairs.iter().take(pairs.len().saturating_sub(cut)).map(|(level, other, choice)| match choice {
                0 => other.as_str(),
                1..10 => "+",
                _ => level.as_str(),
            });
        let filter: Vec<&str> = filter.chain(Some(last).filter(|last| !last.is_empty())).collect();
        (topic.join("/"), filter.join("/"))
    });
    texts.prop_filter("not empty", |(topic, filter)| !topic.is_empty() && !filter.is_empty())
}

/// Returns all texts of up to `count` levels.
fn all_texts(levels: &[&str], count: usize) -> Vec<String> {
    let shorter = if count > 1 { all_texts(levels, count - 1) } else { Vec::new() };
    let longer = shorter.iter().flat_map(|text| levels.iter().map(move |level| format!("{text}/{level}")));
    levels.iter().map(|level| (*level).to_owned()).chain(longer).collect()
}

fn short_filter() -> impl Strategy<Value = String> {
    let filters = all_texts(&["a", "$b", "+", "#"], 3).into_iter();
    select(filters.filter(|text| LevelFilter::parse(text).is_ok()).collect::<Vec<_>>())
}

fn is_creatable(container: &Path) -> bool {
    let is_free = |pair: &[String]| !holds::is_reserved(ResourceType::from_name(&pair[0]).unwrap(), &pair[1]);
    container.is_sound() && container.segments().len() <= 58 && container.segments().chunks(2).all(is_free)
}

proptest! {
    #[test]
    fn a_filter_delivers_exactly_the_topics_that_the_standard_says((topic, text) in topic_and_filter()) {
        let topics = topics(SPACES);
        let expected = |text: &str, topic: &str| standard_matches(text, topic).then(|| topic.to_owned());
        for entity in CLIENTS {
            let client = client(&topics, entity);
            let address = client.place(&topic).unwrap().unwrap().address;
            let container = address::path(&address);
            prop_assert!(is_creatable(&container), "{container}");
            prop_assert_eq!(address::of(&container), Some(address));
            prop_assert_eq!(delivered(&client, &topic, &client, &text), expected(&text, &topic));
            prop_assert_eq!(delivered(&client, &topic, &client, &topic), Some(topic.clone()));
        }
        let home = client(&topics, HOME);
        for (subscriber, prefix) in [(OPERATOR, "home"), (OTHER, "$apps/home"), (FOREIGN, "$apps/home")] {
            let text = format!("{prefix}/{text}");
            let seen = delivered(&home, &topic, &client(&topics, subscriber), &text);
            prop_assert_eq!(seen, expected(&text, &format!("{prefix}/{topic}")));
        }
        // The first level is now the name of an application.
        let operator = client(&topics, OPERATOR);
        let topic = format!("{topic}/a");
        let absolute = delivered(&operator, &topic, &home, "$apps/#").unwrap();
        prop_assert_eq!(place(&operator, &absolute), place(&operator, &topic));
    }

    #[test]
    fn a_renamed_message_is_delivered_under_a_topic_of_its_container(
        rules in vec((short_filter(), short_filter()), 1..3),
        text in short_filter(),
        entity in select(&CLIENTS[..]),
    ) {
        let renames = rules.into_iter().map(|(from, to)| RenamedTopic { from, to });
        let mut settings = settings_file::parse::<Mqtt>(SPACES).unwrap();
        settings.topics = renames.filter(|rule| Renames::new(std::slice::from_ref(rule)).is_ok()).collect();
        let client = client(&settings.topics().unwrap(), entity);
        for topic in all_texts(&["a", "$b", "c"], 3) {
            if let Some(seen) = delivered(&client, &topic, &client, &text) {
                prop_assert!(standard_matches(&text, &seen));
                prop_assert_eq!(place(&client, &seen), place(&client, &topic));
            }
        }
    }

    #[test]
    fn the_acl_check_of_a_filter_agrees_with_the_checks_of_its_topics(
        lines in vec((select(&["topic", "pattern"][..]), select(&["read", "read", "deny"][..]), short_filter()), 1..5),
        text in short_filter(),
    ) {
        let lines: String = lines.iter().map(|(kind, effect, filter)| format!("{kind} {effect} {filter}\n")).collect();
        let client = client(&topics(&format!("[[spaces]]\nroot = 'home'\nacl = '''user home\n{lines}'''")), HOME);
        let matching = all_texts(&["a", "$b", "c"], 4).into_iter().filter(|topic| standard_matches(&text, topic));
        let readable: Vec<bool> = matching.map(|topic| client.may_receive(&topic)).collect();
        prop_assert_eq!(client.filter(&text).is_ok(), readable.contains(&true));
        prop_assert_eq!(client.filter(&format!("$share/g/{text}")).is_ok(), !readable.contains(&false));
    }
}
