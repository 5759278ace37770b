//! Spaces, their ACLs and their partitions.

use super::*;

const ACL: &str = "
    # For anonymous clients.
    topic anonymous/#

    user home
    topic read #
    topic deny secret/#
    topic write cmnd/+/POWER
    topic read $SYS/broker/clients/#
    user plug1
    topic write  with a space
    topic write
    topic write open/closed/own
    pattern write tele/%u/#
    pattern read cmnd/%u/+
    pattern clients/id-%c/#
    pattern read %c/inbox
    pattern open/#
    pattern deny open/closed/#
    user plug1
    topic read again";

fn with_acl(acl: &str) -> Topics {
    topics(&format!("[[spaces]]\nroot = 'fleet'\nmembers = ['*']\nacl = '''{acl}'''"))
}

fn login(topics: &Topics, application: &str, user: Option<&str>, client_id: &str) -> ClientTopics {
    topics.for_client(&scl(), &Entity(format!("/m2m/applications/{application}")), user, client_id)
}

fn member(topics: &Topics, application: &str) -> ClientTopics {
    login(topics, application, None, "id")
}

/// Returns `r` if the client may read a topic, and `w` if it may write it.
fn access(client: &ClientTopics, topic: &str) -> String {
    let written = client.place(topic);
    assert!(written.as_ref().err().is_none_or(|refusal| refusal.cause == RefusalCause::Right));
    let rights = [(client.may_receive(topic), 'r'), (matches!(written, Ok(Some(_))), 'w')];
    rights.iter().filter(|(is_allowed, _)| *is_allowed).map(|(_, letter)| letter).collect()
}

#[test]
fn an_application_belongs_to_its_own_space_or_the_first_that_lists_it() {
    let topics = topics(
        r#"spaces = [
            { root = "fleet", members = ["home", "plug*", "a*b*a"] },
            { root = "plugs", members = ["*-x"] },
        ]"#,
    );
    for (application, owner) in [
        ("home", "fleet"),
        ("home2", "home2"),
        ("plug", "fleet"),
        ("plug-x", "fleet"),
        ("lamp-x", "plugs"),
        ("plugs", "plugs"),
        ("abba", "fleet"),
        ("a", "a"),
        ("aa", "aa"),
    ] {
        assert_eq!(member(&topics, application).owner().0, format!("/m2m/applications/{owner}"));
    }
    assert_eq!(client(&topics, "/m2m/scls/plug").owner().0, "/m2m/scls/plug");
    let plug = member(&topics, "plug1");
    let home = member(&topics, "home");
    assert_eq!(delivered(&plug, "tele/plug1", &home, "tele/#").as_deref(), Some("tele/plug1"));
    assert_eq!(plug.filter("tele/#"), home.filter("tele/#"));
}

#[test]
fn members_act_as_the_root_only_inside_the_space() {
    let topics = topics(
        r##"topics = [{ from = "old/#", to = "$apps/archive/#" }, { from = "/#", to = "#" }]
        spaces = [{ root = "fleet", members = ["plug"] }]"##,
    );
    let plug = member(&topics, "plug");
    assert_eq!(plug.place("a").unwrap().unwrap().entity.0, "/m2m/applications/fleet");
    assert_eq!(plug.place_unchecked("$apps/fleet/a").unwrap_err().cause, RefusalCause::Right);
    for text in ["$apps/#", "$apps/fleet/a", "$share/g/$apps/#"] {
        assert_eq!(plug.filter(text).unwrap_err().cause, RefusalCause::Right);
    }
    assert_eq!(place(&plug, "old/a"), "applications/fleet/old/a");
    assert_eq!(place(&plug, "/$apps/a/b"), "applications/fleet/~/$apps/a/b");
    assert_eq!(patterns(&plug, "#"), "applications/fleet/#");
    assert_eq!(patterns(&plug, "/$apps/#"), "applications/fleet/~/$apps/#");
    assert_eq!(place(&member(&topics, "fleet"), "$apps/a/b"), "applications/a/b of others");
}

#[test]
fn an_acl_has_the_meaning_that_it_has_in_mosquitto() {
    let topics = with_acl(ACL);
    for (application, topic, expected) in [
        ("home", "tele/plug1/SENSOR", "r"),
        ("home", "cmnd/plug1/POWER", "rw"),
        ("home", "secret", ""),
        ("home", "$aws/a", ""),
        ("home", "$SYS/broker/clients/connected", "r"),
        ("home", "$SYS/broker/messages/sent", ""),
        ("plug1", "$SYS/broker/version", "r"),
        ("plug1", "anonymous/a", ""),
        ("plug1", "with a space", "w"),
        ("plug1", "write", "rw"),
        ("plug1", "again", "r"),
        ("plug1", "tele/plug1/SENSOR", "w"),
        ("plug1", "tele/plug2/SENSOR", ""),
        ("plug1", "cmnd/plug1/POWER", "r"),
        ("plug1", "open/closed/own", "w"),
        ("plug2", "open/closed/own", ""),
        ("plug2", "open/a", "rw"),
        ("plug2", "clients/id-id", "rw"),
        ("fleet", "tele/plug1/SENSOR", ""),
    ] {
        assert_eq!(access(&member(&topics, application), topic), expected, "{application} {topic}");
    }
    assert!(member(&topics, "plug1").place_unchecked("secret").is_ok());
    assert_eq!(access(&member(&with_acl(""), "plug1"), "a"), "");
}

#[test]
fn names_cannot_widen_a_pattern() {
    let topics = with_acl(ACL);
    for (user, client_id, topic, expected) in [
        ("alice", "id", "tele/alice/a", "w"),
        ("alice", "id", "tele/fleet/a", ""),
        ("%c", "id", "tele/id/a", ""),
        ("alice", "%u", "alice/inbox", ""),
        ("+", "id", "tele/bob/a", ""),
        ("alice", "#", "open/a", ""),
        ("plug1", "+", "again", "r"),
        ("bob/a", "id", "tele/bob/a", ""),
        ("alice", "b/c", "clients/id-b/c", ""),
        ("alice", "b/c", "tele/alice/a", "w"),
        ("alice", "$SYS", "$SYS/inbox", ""),
    ] {
        let client = login(&topics, "fleet", Some(user), client_id);
        assert_eq!(access(&client, topic), expected, "{user} {client_id} {topic}");
    }
}

#[test]
fn a_filter_needs_one_readable_topic_and_a_shared_filter_needs_all() {
    let topics = with_acl(ACL);
    for (application, text, plain_and_shared) in [
        ("home", "tele/#", [true, true]),
        ("home", "#", [true, false]),
        ("home", "+/a", [true, false]),
        ("home", "secret/+", [false, false]),
        ("home", "open/#", [true, true]),
        ("home", "$aws/#", [false, false]),
        ("plug2", "cmnd/plug2/+", [true, true]),
        ("plug2", "cmnd/plug2/#", [true, false]),
        ("plug2", "cmnd/plug1/#", [false, false]),
        ("plug2", "tele/plug2/+", [false, false]),
        ("plug2", "open/#", [true, false]),
        ("plug2", "open/closed/#", [false, false]),
    ] {
        let client = member(&topics, application);
        let results =
            [text, &format!("$share/g/{text}")].map(|text| client.filter(text).map_err(|it| it.cause));
        assert!(results.iter().all(|result| matches!(result, Ok(_) | Err(RefusalCause::Right))));
        assert_eq!(results.map(|result| result.is_ok()), plain_and_shared, "{application} {text}");
    }
    assert!(member(&topics, "plug2").filter("$SYS/#").is_ok());
}

#[test]
fn an_acl_file_may_come_from_windows_and_its_errors_name_the_line() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("acl");
    let settings = format!("spaces = [{{ root = 'fleet', acl_file = '{}' }}]", file.display());
    assert!(matches!(parse(&settings), Err(ConfigError::Read { .. })));
    std::fs::write(&file, "\u{feff}user fleet\r\ntopic read a b \r\n").unwrap();
    assert_eq!(access(&member(&topics(&settings), "fleet"), "a b"), "r");
    for (line, expected) in [
        ("user", "the user name is missing"),
        ("pattern", "the topic is missing"),
        ("topic a b", "\"a\": expected read, write, readwrite or deny"),
        ("topic read a/#/b", "\"a/#/b\": # must be the last level"),
        ("alice:secret", "expected a line that starts with user, topic or pattern"),
    ] {
        std::fs::write(&file, format!("# A comment.\n\n{line}\n")).unwrap();
        assert_eq!(parse(&settings).unwrap_err().to_string(), format!("{}:3: {expected}", file.display()));
    }
}

#[test]
fn invalid_spaces_are_rejected() {
    for (keys, expected) in [
        ("root = '/m2m/applications/a'", "root must be the name of an application"),
        ("root = 'subscriptions'", "root must be the name of an application"),
        ("root = 'a', members = ['/m2m/applications/b']", "mqtt.spaces.members: "),
        ("root = 'a', acl = 'user'", "mqtt.spaces: \"a\": acl, line 1: the user name is missing"),
        ("root = 'a', acl = '', acl_file = 'f'", "not both"),
        ("root = 'a', partitions = 2", "must be set together"),
        ("root = 'a', partitions = 0, partition_level = 1", "from 1 to 1024"),
        ("root = 'a', partitions = 2, partition_level = 0", "at least 1"),
        ("root = 'a' }, { root = 'a'", "another space"),
        ("root = 'a', partitions = 2, partition_level = 1 }, { root = 'a-1'", "another space"),
    ] {
        let error = parse(&format!("spaces = [{{ {keys} }}]")).unwrap_err().to_string();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn partitions_spread_topics_by_one_level() {
    let fleet = member(&topics("spaces = [{ root = 'f', partitions = 3, partition_level = 2 }]"), "f");
    // The hash decides where messages are stored.
    for (topic, application) in
        [("tele", "f"), ("tele/a/SENSOR", "f-1"), ("cmnd/a", "f-1"), ("tele/c", "f-0")]
    {
        assert_eq!(place(&fleet, topic), format!("applications/{application}/{topic}"));
        assert_eq!(fleet.place(topic).unwrap().unwrap().entity.0, format!("/m2m/applications/{application}"));
    }
    for (text, expected) in [
        ("+", "f"),
        ("+/a/#", "f-1"),
        ("tele/+/SENSOR", "f-0 f-1 f-2"),
        ("tele/#", "f-0 f-1 f-2 f"),
        ("#", "f-0 f-1 f-2 f"),
    ] {
        let filter = fleet.filter(text).unwrap();
        let seen = filter.patterns().iter().map(|(entity, pattern)| (entity.0.clone(), show(pattern)));
        let expected = expected
            .split(' ')
            .map(|name| (format!("/m2m/applications/{name}"), format!("applications/{name}/{text}")));
        assert_eq!(seen.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }
}
