//! The credentials in the settings and in the `--credentials` file. They exist from the start, and each is used once.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

/// The token of the entity `/m2m`.
pub(super) const OPERATOR_TOKEN: &str = "the-token-of-the-operator";

pub(crate) struct Listed {
    count: usize,
    used: [Cell<usize>; 2],
    /// The secret of each entity, which is both its password and its pre-shared key.
    secrets: RefCell<BTreeMap<String, String>>,
    pub(super) file: PathBuf,
}

impl Listed {
    pub(super) fn new(count: usize, file: PathBuf) -> Listed {
        let entities = (0..count).flat_map(|number| [entity(false, number), entity(true, number)]);
        let secrets = entities.map(|entity| (entity, format!("{:032x}", rand::random::<u128>()))).collect();
        let listed = Listed { count, used: Default::default(), secrets: RefCell::new(secrets), file };
        listed.save();
        listed
    }

    /// Returns an unused entity with its secret, and its address if it is a device.
    pub(super) fn take(&self, is_device: bool) -> (String, String, Option<IpAddr>) {
        let used = &self.used[usize::from(is_device)];
        let number = used.replace(used.get() + 1);
        assert!(number < self.count, "raise Options::listed");
        let entity = entity(is_device, number);
        let secret = self.secrets.borrow()[&entity].clone();
        (entity, secret, is_device.then(|| device_address(number)))
    }

    /// Changes or deletes the secret of an entity; [`Listed::save`] writes the file.
    pub(crate) fn set(&self, entity: &str, secret: Option<&str>) {
        let mut secrets = self.secrets.borrow_mut();
        secrets.remove(entity);
        secrets.extend(secret.map(|secret| (entity.to_owned(), secret.to_owned())));
    }

    /// Replaces the file atomically.
    pub(crate) fn save(&self) {
        let new = self.file.with_extension("new");
        std::fs::write(&new, self.credentials()).expect("the directory is writable");
        std::fs::rename(new, &self.file).expect("the directory is writable");
    }

    /// Returns the tables `[[credentials]]` and `[[coap.keys]]`.
    pub(super) fn credentials(&self) -> String {
        let mut text = format!("[[credentials]]\ntoken = '{OPERATOR_TOKEN}'\nentity = '/m2m'\n");
        for (entity, secret) in self.secrets.borrow().iter() {
            let name = entity.rsplit('/').next().unwrap_or_default();
            writeln!(text, "[[credentials]]\nuser = '{name}'\npassword = '{secret}'\nentity = '{entity}'")
                .expect("a string can grow");
            writeln!(text, "[[coap.keys]]\nidentity = '{name}'\nkey = '{secret}'\nentity = '{entity}'")
                .expect("a string can grow");
        }
        text
    }

    /// Returns the tables `[[coap.plain]]`.
    pub(super) fn coap_addresses(&self) -> String {
        let table = |number| {
            format!(
                "[[coap.plain]]\nsource = '{}'\nentity = '{}'\n",
                device_address(number),
                entity(true, number)
            )
        };
        (0..self.count).map(table).collect()
    }

    /// Returns the tables `[[mid.plain]]`. The gateway connects from the default source address.
    pub(super) fn mid_addresses(&self) -> String {
        let devices = (0..self.count).map(|number| (device_address(number), format!("listed{number}")));
        let scls = devices.chain([(Ipv4Addr::LOCALHOST.into(), "gateway".to_owned())]);
        scls.map(|(source, scl)| format!("[[mid.plain]]\nsource = '{source}'\nscl = '{scl}'\n")).collect()
    }
}

fn entity(is_device: bool, number: usize) -> String {
    if is_device { format!("/m2m/scls/listed{number}") } else { format!("/m2m/applications/Clisted{number}") }
}

fn device_address(number: usize) -> IpAddr {
    Ipv4Addr::new(127, 254, number.try_into().expect("at most 256 listed devices"), 1).into()
}
