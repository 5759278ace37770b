//! Addresses, filters, renamed topics and sessions.

use super::*;

const RENAMES: &str = r##"topics = [
    { from = "v1/devices/me/telemetry", to = "telemetry" },
    { from = "tele/+/SENSOR", to = "plugs/+" },
    { from = "application/+/device/+/event/up", to = "lora/+" },
    { from = "old/#", to = "$apps/archive/#" },
    { from = "bare/#", to = "#" },
]"##;

#[test]
fn a_topic_is_relative_to_the_authenticated_entity() {
    let topics = topics("");
    for (sender, topic, expected) in [
        (HOME, "power", "applications/home/power"),
        (HOME, "tele/plug", "applications/home/tele/plug"),
        (OTHER, "tele/plug", "applications/other/tele/plug"),
        (GATEWAY, "tele", "scls/gw/tele"),
        (OPERATOR, "meter/power", "applications/meter/power"),
        (OPERATOR, "power", "containers/power"),
        (HOME, "$apps/meter/power", "applications/meter/power of others"),
        (HOME, "$apps/home/power", "applications/home/power"),
        (GATEWAY, "$apps/gw/power", "applications/gw/power of others"),
        (OPERATOR, "$apps/meter/power", "applications/meter/power"),
        (FOREIGN, "$apps/meter/power", "applications/meter/power of others"),
        (FOREIGN, "power", "topic: must start with $apps/ because the client is not a local application"),
        (HOME, "$SYS/broker/uptime", "nowhere"),
    ] {
        assert_eq!(place(&client(&topics, sender), topic), expected, "{sender} {topic}");
    }
}

#[test]
fn invalid_topics_are_rejected() {
    let home = client(&topics(""), HOME);
    for (topic, expected) in [
        ("", "must not be empty"),
        ("a/+", "only in subscriptions"),
        ("a#", "only in subscriptions"),
        ("$share/g/a", "only in subscriptions"),
        ("$sparkplug/certificates/a", "only the server"),
        ("$apps", "no container"),
        ("$apps/meter", "no container"),
        ("a\0b", "control characters"),
        ("a\u{1}", "control characters"),
        ("a\u{7f}", "control characters"),
        ("a\u{ffff}", "noncharacters"),
    ] {
        let refusal = home.place(topic).expect_err(topic);
        assert_eq!(refusal.cause, RefusalCause::Topic);
        assert!(refusal.why.contains(expected), "{topic:?}: {}", refusal.why);
    }
}

#[test]
fn only_levels_that_cannot_be_names_are_escaped() {
    let topics = topics("");
    for (sender, topic, expected) in [
        (HOME, "Küche oben/t.1", "applications/home/Küche oben/t.1"),
        (HOME, "homie/d/$state", "applications/home/homie/d/$state"),
        (HOME, "~foo/~$x/aAnnc", "applications/home/~foo/~$x/aAnnc"),
        (HOME, "/a/", "applications/home/~/a/~"),
        (HOME, "command///req", "applications/home/command/~/~/req"),
        (HOME, "./../...", "applications/home/~./~../..."),
        (HOME, "~/~./~~..", "applications/home/~~/~~./~~~.."),
        (HOME, "shop/subscriptions", "applications/home/shop/~subscriptions"),
        (HOME, "mgmtObjs/creationTime", "applications/home/mgmtObjs/~creationTime"),
        (HOME, "$aws/things", "applications/home/~$aws/things"),
        (HOME, "~$aws", "applications/home/~~$aws"),
        (HOME, "$apps/home/$mqtt/x", "applications/home/~$mqtt/x"),
        (OPERATOR, "mgmtObjs/a", "applications/~mgmtObjs/a"),
        (OPERATOR, "homie/$broadcast/alert", "applications/homie/~$broadcast/alert"),
        (OPERATOR, "$aws/things", "applications/~$aws/things"),
        (OPERATOR, "$apps/$odd/things", "applications/$odd/things"),
        (OPERATOR, "$mqtt", "containers/~$mqtt"),
        (OPERATOR, "/", "applications/~/~"),
    ] {
        assert_eq!(place(&client(&topics, sender), topic), expected, "{sender} {topic}");
    }
}

#[test]
fn long_levels_and_deep_topics_are_shortened() {
    let home = client(&topics(""), HOME);
    let levels = |count| vec!["x"; count].join("/");
    for topic in ["x".repeat(256), levels(28)] {
        assert_eq!(place(&home, &topic), format!("applications/home/{topic}"));
        assert_eq!(home.place(&topic).unwrap().unwrap().full_topic, None);
    }
    // The hashes are part of stored names.
    assert_eq!(
        place(&home, &"x".repeat(257)),
        format!("applications/home/{}#dadc14ca338a8c9f9d7697cc4f0af996", "x".repeat(64))
    );
    assert_eq!(
        place(&home, &levels(29)),
        format!("applications/home/{}#c2128cb7d79dd14493bf0db0488c86e1", levels(28))
    );
    for topic in ["x".repeat(65_535), "/".repeat(65_535), "ü".repeat(200), levels(29)] {
        assert_eq!(delivered(&home, &topic, &home, "#").as_ref(), Some(&topic));
        assert_eq!(delivered(&home, &topic, &home, &topic).as_ref(), Some(&topic));
    }
    let too_long_for_the_operator = "x".repeat(65_535);
    assert_eq!(delivered(&home, &too_long_for_the_operator, &client(&topics(""), OPERATOR), "#"), None);
}

#[test]
fn a_filter_has_patterns_only_where_it_can_match() {
    let topics = topics("");
    for (subscriber, text, expected) in [
        (HOME, "#", "applications/home/#"),
        (HOME, "power", "applications/home/power"),
        (HOME, "tele/+/SENSOR", "applications/home/tele/+/SENSOR"),
        (HOME, "/tele/+/", "applications/home/~/tele/+/~"),
        (HOME, "$other/#", "applications/home/~$other/#"),
        (HOME, "$apps/#", "applications/#"),
        (HOME, "$apps/+/power", "applications/+/power"),
        (HOME, "$share/group/tele/#", "applications/home/tele/#"),
        (HOME, "$SYS/#", ""),
        (OPERATOR, "#", "applications/# containers/+"),
        (OPERATOR, "+", "containers/+"),
        (OPERATOR, "+/power", "applications/+/power"),
        (OPERATOR, "power", "containers/power"),
        (OPERATOR, "meter/#", "applications/meter/# containers/meter"),
        (OPERATOR, "meter/power/#", "applications/meter/power/#"),
        (GATEWAY, "a/#", "scls/gw/a/#"),
        (FOREIGN, "$apps/#", "applications/#"),
        (FOREIGN, "#", "topic filter: must start with $apps/ because the client is not a local application"),
        (HOME, "", "topic filter: must not be empty"),
        (HOME, "a/#/b", "topic filter: # must be the last level"),
        (HOME, "a+", "topic filter: a wildcard must be a whole level"),
    ] {
        assert_eq!(patterns(&client(&topics, subscriber), text), expected, "{subscriber} {text}");
    }
}

#[test]
fn a_shared_subscription_needs_a_group_and_a_filter() {
    let home = client(&topics(""), HOME);
    assert_eq!(home.filter("$share/g//").unwrap().share(), Some("g"));
    assert_eq!(home.filter("$shared/g/a").unwrap().share(), None);
    for text in [
        "$share",
        "$share/g",
        "$share/g/",
        "$share//a",
        "$share/+/a",
        "$share/g#/a",
        "$share/g/$SYS/#",
        "$share/g/$share/h/a",
    ] {
        assert_eq!(home.filter(text).expect_err(text).cause, RefusalCause::Topic);
    }
}

#[test]
fn a_message_is_delivered_under_the_topic_that_the_subscriber_would_use() {
    let topics = topics("");
    for (publisher, topic, subscriber, text, expected) in [
        (HOME, "tele/plug", HOME, "tele/plug/#", Some("tele/plug")),
        (HOME, "tele/plug", HOME, "+", None),
        (HOME, "tele/plug", HOME, "$share/g/tele/plug", Some("tele/plug")),
        (HOME, "tele/plug", HOME, "$apps/home/#", Some("$apps/home/tele/plug")),
        (HOME, "tele/plug", OPERATOR, "#", Some("home/tele/plug")),
        (HOME, "tele/plug", OTHER, "#", None),
        (HOME, "tele/plug", OTHER, "$apps/+/tele/+", Some("$apps/home/tele/plug")),
        (HOME, "/a", HOME, "a/#", None),
        (HOME, "a/", HOME, "a", None),
        (HOME, "$aws/a", HOME, "#", None),
        (HOME, "$aws/a", OPERATOR, "#", Some("home/$aws/a")),
        (OPERATOR, "power", OPERATOR, "+/#", Some("power")),
        (OPERATOR, "meter/power", OPERATOR, "+", None),
        (OPERATOR, "$aws/a", HOME, "$apps/#", Some("$apps/~$aws/a")),
        (OPERATOR, "home/", HOME, "#", None),
        (OPERATOR, "home/$SYS/a", HOME, "$SYS/#", None),
        (OPERATOR, "home/$apps/a/b", HOME, "$apps/a/#", None),
    ] {
        let seen = delivered(&client(&topics, publisher), topic, &client(&topics, subscriber), text);
        assert_eq!(seen.as_deref(), expected, "{topic} to {subscriber} {text}");
    }
    let filter = client(&topics, HOME).filter("$apps/#").unwrap();
    for name in ["$mqtt", "a/b", "a+", "a#0123", "a\u{ffff}"] {
        assert_eq!(filter.topic(&address::join(["applications", "home", name]), None), None, "{name}");
    }
    assert_eq!(filter.topic(&address::join(["applications", "home", "a"]), Some("other/a")), None);
}

#[test]
fn only_the_operator_reads_all_system_topics() {
    let topics = topics("");
    let home = client(&topics, HOME);
    assert!(home.may_receive("$SYS/broker/uptime") && home.may_receive("a"));
    assert!(!home.may_receive("$SYS/broker/clients/connected"));
    assert!(client(&topics, OPERATOR).may_receive("$SYS/broker/clients/connected"));
    let matches = |text| home.filter(text).unwrap().matches_system("$SYS/broker/uptime");
    assert_eq!(
        ["$SYS/#", "$SYS/+/uptime", "$SYS/+", "#", "+/broker/#"].map(matches),
        [true, true, false, false, false]
    );
}

#[test]
fn rules_rename_topics() {
    let home = client(&topics(RENAMES), HOME);
    for (topic, expected) in [
        ("v1/devices/me/telemetry", "applications/home/telemetry"),
        ("tele/boiler/SENSOR", "applications/home/plugs/boiler"),
        ("tele//SENSOR", "applications/home/plugs/~"),
        ("application/7/device/a0/event/up", "applications/home/lora/7"),
        ("old/x/y", "applications/archive/x/y of others"),
        ("bare", "applications/home/bare"),
        ("bare/$sparkplug/x", "applications/home/bare/$sparkplug/x"),
    ] {
        assert_eq!(place(&home, topic), expected, "{topic}");
    }
    for (from, to, why) in [
        ("a/#/b", "x", "last level"),
        ("a+", "x", "whole level"),
        ("a", "", "empty"),
        ("a/+", "+/+", "more wildcards"),
        ("a/+", "#", "more wildcards"),
    ] {
        let error = Topics::with_renames(&[RenamedTopic { from: from.to_owned(), to: to.to_owned() }]);
        assert!(error.unwrap_err().why.contains(why), "{from} {to}");
    }
}

#[test]
fn renamed_topics_are_delivered_under_their_original_names() {
    let home = client(&topics(RENAMES), HOME);
    let lora = "application/7/device/a0/event/up";
    for (topic, text, expected) in [
        ("tele/boiler/SENSOR", "tele/#", Some("tele/boiler/SENSOR")),
        ("tele/boiler/SENSOR", "tele/boiler/SENSOR", Some("tele/boiler/SENSOR")),
        ("tele/boiler/SENSOR", "#", Some("tele/boiler/SENSOR")),
        ("tele/boiler/SENSOR", "plugs/+", Some("plugs/boiler")),
        ("plugs/boiler", "tele/+/SENSOR", Some("tele/boiler/SENSOR")),
        ("v1/devices/me/telemetry", "v1/#", Some("v1/devices/me/telemetry")),
        ("v1/devices/me/telemetry", "telemetry", Some("telemetry")),
        ("old/x/y", "old/#", Some("old/x/y")),
        ("old/x/y", "$apps/archive/#", Some("$apps/archive/x/y")),
        // The rule drops a topic level, so only a subscription without wildcards can receive the original topic.
        (lora, lora, Some(lora)),
        (lora, "application/#", None),
        (lora, "lora/#", Some("lora/7")),
    ] {
        assert_eq!(delivered(&home, topic, &home, text).as_deref(), expected, "{topic} to {text}");
    }
}

#[test]
fn a_rule_restores_the_addresses_of_topics_with_a_leading_slash() {
    let topics = topics(r##"topics = [{ from = "/#", to = "#" }]"##);
    assert_eq!(place(&client(&topics, OPERATOR), "/h/t"), "applications/h/t");
    let home = client(&topics, HOME);
    assert_eq!(place(&home, "/h/t"), "applications/home/h/t");
    for (text, expected) in
        [("/h/#", Some("/h/t")), ("/h/t", Some("/h/t")), ("#", Some("h/t")), ("/+/+/+/+", None)]
    {
        assert_eq!(delivered(&home, "/h/t", &home, text).as_deref(), expected, "{text}");
    }
}

#[test]
fn a_session_keeps_its_released_name_or_gets_a_unique_one() {
    let topics = topics(r#"spaces = [{ root = "fleet", members = ["plug*"] }]"#);
    let fleet = "/m2m/applications/fleet";
    let plug = "/m2m/applications/plug1";
    let login = |entity: &str, id: &str| topics.for_client(&scl(), &Entity(entity.to_owned()), None, id);
    for (entity, id, home, name, creator, recreates) in [
        (HOME, "a/b%", "applications/home", "a%2Fb%25", HOME, false),
        (GATEWAY, "~", "scls/gw", "~", GATEWAY, false),
        (OPERATOR, "a", "", "a", OPERATOR, true),
        (fleet, "a", "applications/fleet", "a", fleet, true),
        (plug, "a", "applications/fleet", "a%-7055f0dba61732b57e4aa18834c473c4", fleet, true),
        (FOREIGN, "a", "", "a%-4764befdbeaf20c8bb22e5f674f4af21", OPERATOR, false),
    ] {
        let client = login(entity, id);
        let sessions = Path::parse(&format!("{home}/containers/$mqtt/subcontainers")).unwrap();
        assert_eq!(client.session(), &sessions.child(name));
        assert_eq!(client.session_entity().0, creator);
        assert_eq!(client.recreates_application(), recreates);
    }

    let long = "ü".repeat(200);
    let mut seen = std::collections::HashSet::new();
    for entity in [OPERATOR, HOME, fleet, plug, "/m2m/applications/plug11", FOREIGN] {
        for id in [
            "",
            ".",
            "..",
            "1",
            "11",
            "subscriptions",
            "\n",
            &long,
            &format!("{long}x"),
            "a",
            "a%-7055f0dba61732b57e4aa18834c473c4",
        ] {
            let session = login(entity, id).session().clone();
            assert!(session.is_sound() && session.name() != Some("subscriptions"), "{session}");
            assert!(seen.insert(session), "{entity} {id}");
        }
    }
}
