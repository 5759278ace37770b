//! The registration of a device, and its updates (LwM2M 1.1 Core 6.2).

use super::ResourcePath;
use std::collections::HashSet;

/// Limit of objects and instances in a registration.
const OBJECTS_MAX: usize = 2_000;
const LIFETIME_DEFAULT: u32 = 86_400;

/// The name, version, lifetime and objects of a device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registration {
    /// The name that it gives itself.
    pub endpoint: String,
    /// Its version of LwM2M.
    pub version: String,
    /// Seconds until it counts as gone without an update.
    pub lifetime: u32,
    /// True if it sleeps between its messages.
    pub is_queued: bool,
    /// The path above its objects; mostly empty.
    pub root: String,
    /// Its object instances, and its objects without any.
    pub objects: Vec<ResourcePath>,
}

/// The reason why a registration is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RegistrationError {
    /// The lifetime is no number.
    #[error("lt: no number of seconds")]
    Lifetime,
    /// The list is too long.
    #[error("more than {OBJECTS_MAX} objects and instances")]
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
    /// Takes the query and the payload of a registration or an update. What they leave out stays.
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
                // In 1.1 the binding no longer tells.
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
        // Wakaama names some twice.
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

    /// Returns its parts by name, as the tree shows them.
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
