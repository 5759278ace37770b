//! After random presets, overrides, removals, resets and contacts, each device has the values that a simple model expects.

use std::collections::BTreeMap;

use cluster_tests::cluster::Cluster;
use cluster_tests::cwmp_box::{self, CwmpBox, Kind, Parameter};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{LIMIT, config, ctl, import, tr069};
use crate::support::{beside, cluster};

const DEVICES: [&str; 3] = ["box-0", "box-1", "box-2"];
const PRESETS: [&str; 3] = ["a", "b", "c"];
/// A session cannot read the last two back, so no check for local changes repairs them.
const PARAMETERS: [&str; 3] = [
    "Device.WiFi.SSID.1.SSID",
    "Device.WiFi.AccessPoint.1.KeyPassphrase",
    "Device.WiFi.AccessPoint.2.KeyPassphrase",
];
const WILDCARD: &str = "Device.WiFi.AccessPoint.*.KeyPassphrase";
const STEPS: usize = 150;

type Values = BTreeMap<&'static str, &'static str>;

/// What the operator has requested.
#[derive(Default, Debug)]
struct Model {
    /// Each preset with the device that it leaves out.
    presets: BTreeMap<&'static str, (&'static str, Values)>,
    overrides: BTreeMap<&'static str, Values>,
}

impl Model {
    fn desired(&self, device: &str, parameter: &str) -> Option<&'static str> {
        let presets =
            self.presets.values().filter(|(left_out, _)| *left_out != device).map(|(_, values)| values);
        let of_source = |values: &Values| {
            let for_all = values.get(WILDCARD).filter(|_| parameter.ends_with("KeyPassphrase"));
            values.get(parameter).or(for_all).copied()
        };
        presets.chain(self.overrides.get(device)).rev().find_map(of_source)
    }

    /// Makes a random change, and returns its command. There are few values, so that earlier ones often return.
    fn change(&mut self, rng: &mut StdRng) -> String {
        let [device, preset] = [DEVICES, PRESETS].map(|names| *names.choose(rng).expect("a name"));
        let value = |rng: &mut StdRng| {
            let name = *[PARAMETERS[0], PARAMETERS[1], PARAMETERS[2], WILDCARD].choose(rng).expect("a name");
            (name, *["red", "blue"].choose(rng).expect("a value"))
        };
        let overrides = self.overrides.entry(device).or_default();
        match rng.random_range(0..6) {
            0 if self.presets.remove(preset).is_some() => format!("preset delete {preset}"),
            0 | 1 => {
                let values = Values::from([value(rng), value(rng)]);
                let words: Vec<String> = values.iter().map(|(name, text)| format!("{name}={text}")).collect();
                self.presets.insert(preset, (device, values));
                format!("preset put {preset} --where name!={device} {}", words.join(" "))
            }
            2 | 3 if !overrides.is_empty() => {
                format!("device set {device} {}-", overrides.pop_first().expect("a value").0)
            }
            _ => {
                let (name, text) = value(rng);
                overrides.insert(name, text);
                format!("device set {device} {name}={text}")
            }
        }
    }
}

fn factory_new(cluster: &Cluster, number: usize) -> CwmpBox {
    let parameters =
        PARAMETERS.map(|name| (name.to_owned(), Parameter::writable(Kind::Text, "factory"))).into();
    CwmpBox::new(cwmp_box::Config { parameters, ..tr069(cluster, number % 2, DEVICES[number]) })
}

#[test]
#[ignore = "extended: large-clusters"]
fn each_device_has_its_desired_values_after_every_contact() {
    beside(LIMIT, || async {
        let seed = banyan_testkit::form::seed();
        let mut rng = StdRng::seed_from_u64(seed);
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &DEVICES).await;
        let mut devices = [0, 1, 2].map(|number| (factory_new(&cluster, number), "0 BOOTSTRAP"));
        let mut model = Model::default();
        let mut steps = vec![format!("seed {seed}")];
        for _ in 0..STEPS {
            let number = rng.random_range(0..DEVICES.len());
            let name = DEVICES[number];
            match rng.random_range(0..12) {
                0 => {
                    steps.push(format!("reset of {name}"));
                    devices[number] = (factory_new(&cluster, number), "0 BOOTSTRAP");
                }
                1..6 => {
                    let command = model.change(&mut rng);
                    ctl(&cluster, &command).await;
                    steps.push(command);
                }
                _ => {
                    steps.push(format!("contact of {name}"));
                    let (device, event) = &mut devices[number];
                    let expected = PARAMETERS
                        .map(|one| model.desired(name, one).map(str::to_owned).or(device.value(one)));
                    device.session([std::mem::replace(event, "2 PERIODIC")]).await.unwrap();
                    assert_eq!(PARAMETERS.map(|one| device.value(one)), expected, "{steps:#?}");
                    let shown = ctl(&cluster, &format!("device show {name}")).await;
                    let is_settled = |source: &serde_json::Value| {
                        source["state"] == "in-sync" || source["state"] == "overridden"
                    };
                    assert!(
                        shown["desired"].as_array().unwrap().iter().all(is_settled),
                        "{shown} {steps:#?}"
                    );
                }
            }
        }
    });
}
