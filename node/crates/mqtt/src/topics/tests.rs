//! Topics, filters and settings as clients and operators write them.

mod mapping;
mod properties;
mod retention;
mod spaces;

use super::*;
use banyan_broker::address::{self, ONE, REST, SEPARATOR};
use banyan_model::Timestamp;
use banyan_program::settings_file;

const OPERATOR: &str = "/m2m";
const HOME: &str = "/m2m/applications/home";
const OTHER: &str = "/m2m/applications/other";
const GATEWAY: &str = "/m2m/scls/gw";
const FOREIGN: &str = "http://scl.example.com/app";

fn scl() -> Scl {
    Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: vec!["banyan.example.com".to_owned()],
        founded_at: Timestamp(0),
    }
}

/// Parses the keys of `[mqtt]`.
fn parse(settings: &str) -> Result<Topics, ConfigError> {
    settings_file::parse::<Mqtt>(settings).unwrap().topics()
}

fn topics(settings: &str) -> Topics {
    parse(settings).unwrap()
}

fn client(topics: &Topics, entity: &str) -> ClientTopics {
    topics.for_client(&scl(), &Entity(entity.to_owned()), None, "id")
}

/// Writes an address or a pattern in the notation of topics.
fn show(address: &str) -> String {
    address.replace(SEPARATOR, "/").replace(ONE, "+").replace(REST, "#")
}

/// Returns the address of a topic, or the reason for its rejection.
fn place(client: &ClientTopics, topic: &str) -> String {
    match client.place(topic) {
        Ok(Some(to)) => format!("{}{}", show(&to.address), if to.may_create { "" } else { " of others" }),
        Ok(None) => "nowhere".to_owned(),
        Err(rejection) => rejection.why,
    }
}

/// Returns the patterns of a filter, or the reason for its rejection.
fn patterns(client: &ClientTopics, text: &str) -> String {
    match client.filter(text) {
        Ok(filter) => {
            filter.patterns().iter().map(|(_, pattern)| show(pattern)).collect::<Vec<_>>().join(" ")
        }
        Err(rejection) => rejection.why,
    }
}

/// Returns the topic under which a message reaches a subscriber, and checks that exactly one pattern finds such a message.
fn delivered(publisher: &ClientTopics, topic: &str, subscriber: &ClientTopics, text: &str) -> Option<String> {
    let to = publisher.place(topic).unwrap().unwrap();
    let filter = subscriber.filter(text).unwrap();
    let topic = filter.topic(&to.address, to.full_topic.as_deref())?;
    let found = filter.patterns().iter().filter(|(_, pattern)| address::matches(pattern, &to.address));
    assert_eq!(found.count(), 1, "{text} for {}", show(&to.address));
    Some(topic)
}

#[test]
fn filters_for_the_client_events_of_emqx_are_rejected_with_the_alternative() {
    let [operator, without_setting] =
        ["emqx_topics = true", ""].map(|settings| client(&topics(settings), OPERATOR));
    for below in ["+/clients/+/connected", "a/clients/b/disconnected", "+/clients/+/+", "+/clients/#", "#"] {
        let filter = format!("$SYS/brokers/{below}");
        let rejection = operator.filter(&filter).unwrap_err();
        assert!(rejection.why.contains("+/connection"), "{below}: {}", rejection.why);
        assert!(without_setting.filter(&filter).is_ok(), "release 0.4.0 grants {filter}");
    }
    assert!(operator.filter("$SYS/#").is_ok());
}

#[test]
fn the_registry_topics_may_be_secret_under_every_name() {
    let rules = topics("[[topics]]\nfrom = 'config/get'\nto = 'desired'");
    let home = client(&rules, HOME);
    for topic in ["desired", "reported", "config/get", "$apps/other/reported", "$share/invalid"] {
        assert!(home.may_be_secret(topic), "{topic}");
    }
    assert!(client(&rules, OPERATOR).may_be_secret("home/desired"));
    assert!(!home.may_be_secret("tele/power") && !home.may_be_secret("$SYS/broker/uptime"));
}
