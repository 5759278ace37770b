//! The startup banner: the addresses, and commands to copy.

use crate::roles::demo::Participant;
use banyan_model::onem2m::id::{ADMINISTRATOR, CseNames};
use std::{fmt, net::SocketAddr, path::Path};

/// What a new user needs to know about a running development cluster.
pub(super) struct Greeting<'a> {
    /// Address of sclBase.
    pub(super) base: &'a str,
    /// `None` if there is no gateway.
    pub(super) gateway: Option<&'a Participant>,
    /// Address of the console.
    pub(super) console: SocketAddr,
    /// Address for MQTT.
    pub(super) mqtt: Option<SocketAddr>,
    /// The origin of the oneM2M API, and the names of the CSE.
    pub(super) onem2m: (&'a str, &'a CseNames),
    /// Name and password for the console.
    pub(super) person: (&'a str, &'a str),
    /// gRPC address of a node.
    pub(super) node: SocketAddr,
    /// The data directory, if it is persistent.
    pub(super) data: Option<&'a Path>,
}

impl fmt::Display for Greeting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Greeting { base, gateway, console, mqtt, onem2m, person: (name, password), node, data } = self;
        let parts =
            if gateway.is_some() { "three nodes, an edge and a gateway" } else { "three nodes and an edge" };
        writeln!(f, "\nBanyan is ready: {parts} in this process.\n")?;
        writeln!(f, "    sclBase  {base}")?;
        if let Some(gateway) = gateway {
            writeln!(f, "    gateway  {}{}", gateway.origin, gateway.base)?;
        }
        writeln!(f, "    console  http://{console}/console/  (sign in as {name} with {password})")?;
        if let Some(mqtt) = mqtt {
            let host = mqtt.ip();
            writeln!(f, "    MQTT     mosquitto_pub -h {host} -p {} -t home/power -m 21.5", mqtt.port())?;
        }
        let (origin, CseNames { name, id }) = onem2m;
        writeln!(f, "    oneM2M   {origin}/{name}  (CSE-ID /{id}, administrator {ADMINISTRATOR})")?;
        writeln!(f, "    ctl      export BANYAN_NODE={node}; banyan ctl status\n")?;
        writeln!(f, "Register an application, create a container, store a value and read it:\n")?;
        let meter = format!("{base}/applications/meter");
        let data_of_meter = format!("{meter}/containers/data/contentInstances");
        for (body, uri) in [
            (r#" -d '{"application": {"appId": "meter"}}'"#, format!("{base}/applications")),
            (r#" -d '{"container": {"id": "data"}}'"#, format!("{meter}/containers")),
            (" -d 21.5", data_of_meter.clone()),
            ("", format!("{data_of_meter}/latest/content")),
        ] {
            writeln!(f, "    curl -H 'From: meter'{body} {uri}")?;
        }
        writeln!(
            f,
            "\nAnyone who can reach these ports has full access: do not expose them to the network."
        )?;
        match data {
            Some(data) => write!(f, "The data is kept in {}.", data.display())?,
            None => write!(f, "The data is deleted on exit.")?,
        }
        writeln!(f, " Stop with Ctrl-C.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_running_components_are_listed() {
        let gateway = Participant {
            service_connection: String::new(),
            origin: "http://127.0.0.1:1".to_owned(),
            base: "/m2m".to_owned(),
            id: "gateway".to_owned(),
            nscl_id: "nscl".to_owned(),
            public_uri: String::new(),
        };
        let names = CseNames { name: "cse-in".to_owned(), id: "id-in".to_owned() };
        for (gateway, expected) in
            [(Some(&gateway), "three nodes, an edge and a gateway in"), (None, "three nodes and an edge in")]
        {
            let console = ([127, 0, 0, 1], 2).into();
            let node = ([127, 0, 0, 1], 3).into();
            let greeting = Greeting {
                base: "http://127.0.0.1:8080/m2m",
                gateway,
                console,
                mqtt: None,
                onem2m: ("http://127.0.0.1:8080", &names),
                person: ("a", "b"),
                node,
                data: None,
            };
            assert!(greeting.to_string().contains(expected), "{greeting}");
        }
    }
}
