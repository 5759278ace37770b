//! Keeps the log filters of earlier releases working. A log target is a module path, so it changes when a module moves.

/// The modules that log and have moved: their path in release 0.3.0, and their current path.
const MOVED: &[(&str, &str)] = &[
    ("banyan::admin", "banyan_member::admin"),
    ("banyan::config", "banyan_member::config"),
    ("banyan::delivery", "banyan_member::delivery"),
    ("banyan::delivery::courier", "banyan_member::delivery::dispatcher"),
    ("banyan::devices", "banyan_member::devices"),
    ("banyan::directory", "banyan_member::directory"),
    ("banyan::handover", "banyan_member::handover"),
    ("banyan::request", "banyan_member::request"),
    ("banyan::rpc", "banyan_member::rpc"),
    ("banyan::security", "banyan_member::security"),
    ("banyan::subtree", "banyan_member::subtree"),
    ("banyan::task", "banyan_member::task"),
    ("banyan::roles::node", "banyan_member::node"),
    ("banyan_binding::acceptor", "banyan_net::acceptor"),
    ("banyan_binding::mid", "banyan_net::mid"),
    ("banyan_binding::tls", "banyan_net::tls"),
    ("banyan_binding::http", "banyan_http"),
    ("banyan_binding::coap", "banyan_coap::protocol"),
    ("banyan_edge::cluster", "banyan_edge_core::cluster"),
    ("banyan_edge::guard", "banyan_edge_core::guard"),
    ("banyan_edge::metrics", "banyan_edge_core::metrics"),
    ("banyan_edge::outbound", "banyan_edge_core::outbound"),
    ("banyan_edge::metrics::mqtt", "banyan_mqtt::metrics"),
    ("banyan_edge::inbound::mid", "banyan_edge::mid"),
    ("banyan_edge::inbound::operator", "banyan_edge::operator"),
    ("banyan_edge::inbound::web::service", "banyan_edge_core::web"),
    ("banyan_edge::inbound::web::onem2m", "banyan_onem2m::server"),
    ("banyan_edge::inbound::mqtt", "banyan_mqtt::server"),
    ("banyan_edge::inbound::coap", "banyan_coap::server"),
    ("banyan_edge::inbound::devices", "banyan_devices"),
    ("banyan_edge::inbound::devices::located", "banyan_devices::common::located"),
    ("banyan_edge::inbound::devices::login", "banyan_devices::common::login"),
    ("banyan_edge::inbound::devices::results", "banyan_devices::common::results"),
    ("banyan_edge::inbound::devices::typed", "banyan_devices::common::typed"),
    ("banyan_edge::inbound::devices::wake", "banyan_devices::common::wake"),
    ("banyan_edge::inbound::devices::writer", "banyan_devices::common::writer"),
    ("banyan_edge::inbound::devices::intake", "banyan_devices::server::intake"),
    ("banyan_edge::inbound::devices::old_devices", "banyan_devices::server::old_devices"),
    ("banyan_edge::inbound::devices::listeners", "banyan_devices::server"),
    ("banyan_edge::inbound::devices::datagrams", "banyan_devices::tr069::datagrams"),
];

/// Returns the directives, followed by their equivalents for modules that have moved.
pub fn with_moved_targets(directives: &str) -> String {
    let mut written: Vec<(&str, &str)> = directives.split(',').map(split_target).collect();
    // The later of two directives for the same target wins, so the more specific one must come last.
    written.sort_by_key(|(target, _)| target.len());
    let mut all = directives.to_owned();
    for (target, rest) in &written {
        for (old, new) in MOVED {
            let moved = match target.strip_prefix(old) {
                Some(below) => format!("{new}{below}"),
                None if old.starts_with(target) && !new.starts_with(target) => (*new).to_owned(),
                None => continue,
            };
            // A directive with the current path takes precedence.
            if !written.iter().any(|(other, _)| moved.starts_with(other) && !is_old(other)) {
                all.extend([",", &moved, rest]);
            }
        }
    }
    all
}

/// Splits a directive into its target and the span and level after it.
fn split_target(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

fn is_old(target: &str) -> bool {
    MOVED.iter().any(|(old, _)| old.starts_with(target) || target.starts_with(old))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn an_old_filter_selects_the_same_lines() {
        for (directives, target, is_logged) in [
            ("info,banyan_binding=debug", "banyan_http::guard", true),
            ("info,banyan_binding=debug", "banyan_net::mid::psk", true),
            ("info,banyan_binding=debug", "banyan_coap::protocol::dtls", true),
            ("info,banyan_binding=debug", "banyan_coap::server", false),
            ("info,banyan_binding::http::server=debug", "banyan_http::server", true),
            ("info,banyan_binding::http::server=debug", "banyan_http::guard", false),
            ("info,banyan::delivery=debug", "banyan_member::delivery::dispatcher", true),
            ("info,banyan::delivery::courier=debug", "banyan_member::delivery::dispatcher", true),
            ("info,banyan::delivery=debug", "banyan_member::request", false),
            ("info,banyan::roles=debug", "banyan_member::node", true),
            ("info,banyan_edge", "banyan_devices::lwm2m", true),
            ("banyan=debug,banyan_edge=info", "banyan_mqtt::server", false),
            ("banyan_edge::inbound::mqtt=debug,banyan_edge=info", "banyan_mqtt::server::login", true),
            ("banyan_edge::inbound::devices::wake=debug", "banyan_devices::common::wake", true),
            ("banyan_edge=info,banyan_mqtt=debug", "banyan_mqtt::server", true),
        ] {
            let filter: Targets = with_moved_targets(directives).parse().unwrap();
            assert_eq!(filter.would_enable(target, &Level::DEBUG), is_logged, "{directives} and {target}");
        }
        for directives in ["info", "warn,banyan=debug", "[{path=a}]=debug", "hyper=trace"] {
            assert_eq!(with_moved_targets(directives), directives);
        }
    }

    #[test]
    fn every_current_path_exists() {
        for (_, new) in MOVED {
            let (name, module) = new.split_once("::").unwrap_or((new, "lib"));
            let name = name.trim_start_matches("banyan_").replace('_', "-");
            let file = format!("../{name}/src/{}.rs", module.replace("::", "/"));
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(file).exists(), "{new} has moved again");
        }
    }
}
