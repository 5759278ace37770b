//! The registration of a device, and its updates (LwM2M 1.1 Core 6.2).

use super::ResourcePath;
use std::collections::HashSet;

/// Maximum number of objects and instances in a registration.
const OBJECTS_MAX: usize = 2_000;
const LIFETIME_DEFAULT: u32 = 86_400;

/// The name, version, lifetime and objects of a device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registration {
    /// The endpoint client name.
    pub endpoint: String,
    /// The LwM2M version.
    pub version: String,
    /// Seconds after which the registration expires without an update.
    pub lifetime: u32,
    /// True if the device uses queue mode, in which it sleeps between messages.
    pub is_queued: bool,
    /// The path prefix of the objects; usually empty.
    pub root: String,
    /// The object instances, and the objects that have no instances.
    pub objects: Vec<ResourcePath>,
}

/// Reason why a registration is rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RegistrationError {
    /// The lifetime is not a number.
    #[error("lt: invalid lifetime; expected a number of seconds")]
    Lifetime,
    /// The object list is too long.
    #[error("the registration has more than {OBJECTS_MAX} objects and instances")]
    TooManyObjects,
}

impl Default for Registration {
    fn default() -> Registration {
        Registration {
            endpoint: String::new(),
            version: "1.0".to_owned(),
            lifetime: LIFETIME_DEFAULT,
            is_queued: false,
            root: String::new(),
            objects: Vec::new(),
        }
    }
}

impl Registration {
    /// Applies the query and payload of a Register or Update request. Omitted fields keep their values.
    ///
    /// # Errors
    /// [`RegistrationError`].
    pub fn update(&mut self, query: &[String], links: &[u8]) -> Result<(), RegistrationError> {
        let printable = |text: &str| text.chars().filter(|c| !c.is_control()).collect();
        for parameter in query {
            match parameter.split_once('=').unwrap_or((parameter, "")) {
                ("ep", endpoint) => self.endpoint = printable(endpoint),
                ("lwm2m", version) => self.version = printable(version),
                ("lt", seconds) => {
                    self.lifetime = seconds.parse().map_err(|_| RegistrationError::Lifetime)?
                }
                // Since 1.1, a binding without Q no longer implies that queue mode is off.
                ("b", binding) if self.version == "1.0" => self.is_queued = binding.contains('Q'),
                ("b", binding) => self.is_queued |= binding.contains('Q'),
                ("Q", _) => self.is_queued = true,
                _ => {}
            }
        }
        if !links.is_empty() {
            self.read_links(&String::from_utf8_lossy(links))?;
        }
        Ok(())
    }

    fn read_links(&mut self, text: &str) -> Result<(), RegistrationError> {
        let links = || text.split('<').skip(1).filter_map(|link| link.split_once('>'));
        let root =
            links().find(|(_, attributes)| attributes.contains("oma.lwm2m")).map_or("", |(root, _)| root);
        let root = Some(root.trim_end_matches('/'))
            .filter(|root| root.len() <= 255 && !root.contains(char::is_control));
        let root = root.unwrap_or_default();
        let path =
            |(target, _): (&str, &str)| ResourcePath::parse(target.strip_prefix(root).unwrap_or(target));
        let objects = links().filter_map(path).filter(|path| matches!(path.ids().len(), 1 | 2));
        let mut objects: Vec<ResourcePath> = objects.take(OBJECTS_MAX + 1).collect();
        if objects.len() > OBJECTS_MAX {
            return Err(RegistrationError::TooManyObjects);
        }
        // Wakaama lists some objects twice.
        let mut paths = HashSet::new();
        objects.retain(|path| paths.insert(path.clone()));
        self.objects = objects;
        root.clone_into(&mut self.root);
        Ok(())
    }

    /// Returns true if the device has this object instance.
    pub fn has(&self, instance: &[u16]) -> bool {
        self.objects.iter().any(|path| path.ids() == instance)
    }

    /// Returns the fields by name, as the tree stores them.
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let objects: Vec<String> = self.objects.iter().map(ResourcePath::to_string).collect();
        vec![
            ("endpoint", self.endpoint.clone()),
            ("version", self.version.clone()),
            ("lifetime", self.lifetime.to_string()),
            ("queueMode", self.is_queued.to_string()),
            ("root", self.root.clone()),
            ("objects", objects.join(" ")),
        ]
    }

    /// Reverses [`Registration::parameters`].
    pub fn of_parameters<'a>(parameter: impl Fn(&str) -> &'a str) -> Registration {
        Registration {
            endpoint: parameter("endpoint").to_owned(),
            version: parameter("version").to_owned(),
            lifetime: parameter("lifetime").parse().unwrap_or(LIFETIME_DEFAULT),
            is_queued: parameter("queueMode") == "true",
            root: parameter("root").to_owned(),
            objects: parameter("objects").split_whitespace().filter_map(ResourcePath::parse).collect(),
        }
    }
}
