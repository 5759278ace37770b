//! The edge configures a device behind NAT to report changes of its public address.

use std::time::Duration;

use cluster_tests::body::element;
use cluster_tests::cwmp_box::{self, CwmpBox, Kind, Parameter};

use super::start_for_device;
use crate::support::{expect, waiting};

#[test]
fn a_device_reports_its_new_public_address() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, mut edge, mut application) = start_for_device("a").await;
        let address = edge.devices.clone();
        edge.restart_with(&format!("devices.listen_udp = \"{address}\"\n")).await;
        let name = "Device.ManagementServer.UDPConnectionRequestAddress";
        let parameters = vec![(name.to_owned(), Parameter::read_only(Kind::Text, "198.51.100.1:4660"))];
        let device = CwmpBox::new(cwmp_box::Config { parameters, ..edge.device("a") });
        let mut rpcs = device.session(["1 BOOT"]).await.expect("a session");
        let orders = |rpcs: &[String]| rpcs.iter().filter(|name| *name == "SetParameterAttributes").count();
        assert_eq!(orders(&rpcs), 1, "{rpcs:?}");

        device.change(name, "198.51.100.1:4661");
        rpcs = device.session(["2 PERIODIC"]).await.expect("a session");
        let scl = expect("the scl", 200, application.retrieve("/m2m/scls/a").await);
        assert_eq!(element(scl.text(), "remTriggerAddr"), Some("udp://198.51.100.1:4661"));
        assert_eq!(rpcs, Vec::<String>::new(), "nothing else is new");
        rpcs = device.session(["1 BOOT"]).await.expect("a session");
        assert_eq!(orders(&rpcs), 0, "once is enough: {rpcs:?}");
        rpcs = device.session(["0 BOOTSTRAP"]).await.expect("a session");
        assert_eq!(orders(&rpcs), 1, "a bootstrap resets the attribute: {rpcs:?}");
    });
}
