//! Computes the requests that make a resource's announcements match its announceTo.

use super::{AnnouncementRecord, LiveAnnouncement, digest, wish};
use crate::{
    Path, Representation, ResourceType, Scl, Timestamp, TreeView, Value, record::Resource, tree::Tree,
};

/// The difference between a resource's announceTo and its announcements.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct AnnouncementPlan {
    /// requestingEntity of the requests: the resource's creator.
    pub entity: String,
    /// At most one for each SCL; none if the announcements are up to date.
    pub steps: Vec<Step>,
}

/// A request to one SCL.
#[derive(Clone, PartialEq, Debug)]
pub struct Step {
    /// The id of the SCL.
    pub scl: String,
    /// The request.
    pub action: Action,
    /// The collection for the announcement, below this SCL's own scl resource at the other SCL.
    pub collection: Path,
    /// The announcement's id at the other SCL.
    pub id: String,
    /// The absolute address of the original.
    pub original: String,
}

/// The request of a step.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// CREATE the announcement with this body; `sent` is recorded afterwards, its address still missing.
    Create {
        /// The announcement.
        body: Representation,
        /// Its recorded content.
        sent: LiveAnnouncement,
    },
    /// UPDATE the announcement with this body.
    Update {
        /// The announcement.
        body: Representation,
        /// Its recorded content and address.
        sent: LiveAnnouncement,
    },
    /// DELETE the announcement.
    Delete {
        /// Its address.
        uri: String,
    },
    /// RETRIEVE the announcement to see if it must be deleted: a CREATE may have been sent, its outcome is unknown.
    Find,
    /// Wait until the parent application is announced at that SCL.
    Wait,
}

/// Computes the difference. `origin` is `http://host[:port]` of this SCL, for the addresses in the requests.
pub fn plan<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    origin: &str,
) -> Result<AnnouncementPlan, V::Error> {
    let Some(announced) = tree.announced(path)? else { return Ok(AnnouncementPlan::default()) };
    let resource = tree.resource(path)?;
    let scls = resource.as_ref().map_or(Vec::new(), |resource| wish(tree.scl, &resource.representation));
    let application = ParentApplication::read(tree, path)?;
    let mut steps = Vec::new();
    for announcement in &announced.at {
        let scl = &announcement.scl;
        let original = resource.as_ref().filter(|_| scls.contains(scl));
        let action = match (original, &announcement.stands) {
            (None, Some(standing)) => Action::Delete { uri: standing.uri.clone() },
            (None, None) => Action::Find,
            (Some(_), None) if application.is_pending(scl) => Action::Wait,
            (Some(original), None) => {
                let body = body(tree.scl, original, path, origin, true);
                Action::Create { body, sent: standing(original, String::new()) }
            }
            (Some(original), Some(current)) => {
                let standing = standing(original, current.uri.clone());
                if standing.digest == current.digest {
                    continue;
                }
                Action::Update { body: body(tree.scl, original, path, origin, false), sent: standing }
            }
        };
        let collection = collection(announced.resource_type, &application, scl);
        let id = format!("{}Annc", path.name().unwrap_or_default());
        let original = absolute(tree.scl, origin, &tree.scl.address(path));
        steps.push(Step { scl: scl.clone(), action, collection, id, original });
    }
    Ok(AnnouncementPlan { entity: announced.entity, steps })
}

impl Step {
    /// Returns the address of the collection at an SCL whose sclBase is `link`.
    pub fn collection_uri(&self, scl: &Scl, link: &str) -> String {
        let own = Path::scl_base().child("scls").child(scl.id.as_str());
        format!("{}{own}{}", link.trim_end_matches('/'), self.collection)
    }

    /// Returns the address that the announcement has or will have.
    pub fn uri(&self, scl: &Scl, link: &str) -> String {
        match &self.action {
            Action::Update { sent: LiveAnnouncement { uri, .. }, .. } | Action::Delete { uri } => uri.clone(),
            _ => {
                let id = Path::scl_base().child(self.id.as_str());
                format!("{}{id}", self.collection_uri(scl, link))
            }
        }
    }
}

/// The application that a resource is below, if there is one.
struct ParentApplication {
    application: Option<String>,
    scls: Vec<String>,
    announced: Option<AnnouncementRecord>,
}

impl ParentApplication {
    fn read<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<ParentApplication, V::Error> {
        let [applications, application, _, ..] = path.segments() else {
            return Ok(ParentApplication::none());
        };
        if applications != "applications" {
            return Ok(ParentApplication::none());
        }
        let at = Path::scl_base().child("applications").child(application.as_str());
        let scls = tree.resource(&at)?.map(|found: Resource| wish(tree.scl, &found.representation));
        Ok(ParentApplication {
            application: Some(application.clone()),
            scls: scls.unwrap_or_default(),
            announced: tree.announced(&at)?,
        })
    }

    fn none() -> ParentApplication {
        ParentApplication { application: None, scls: Vec::new(), announced: None }
    }

    fn standing(&self, scl: &str) -> Option<&LiveAnnouncement> {
        let at = self.announced.as_ref()?.at.iter().find(|announcement| announcement.scl == scl)?;
        at.stands.as_ref()
    }

    /// Returns true if the application's announcement at this SCL is still pending.
    fn is_pending(&self, scl: &str) -> bool {
        self.scls.iter().any(|wanted_scl| wanted_scl == scl) && self.standing(scl).is_none()
    }

    /// Returns the id of the application's announcement.
    fn id(&self, scl: &str) -> Option<String> {
        let application = self.application.as_ref()?;
        let current_id = self.standing(scl).and_then(|standing| {
            let name = standing.uri.rsplit('/').next()?;
            Path::parse(name)?.name().map(str::to_owned)
        });
        Some(current_id.unwrap_or_else(|| format!("{application}Annc")))
    }
}

/// Returns the collection below an scl that holds announcements of a type. For a resource below an application, this is
/// a collection of the application's announcement.
fn collection(of: ResourceType, application: &ParentApplication, scl: &str) -> Path {
    let below = match application.id(scl) {
        Some(id) => Path::scl_base().child("applications").child(id),
        None => Path::scl_base(),
    };
    let holds = |child: &&crate::tables::ChildDef| {
        of.announcement().is_some_and(|announcement| child.holds.contains(&announcement))
    };
    let segment = ResourceType::Scl.def().children.iter().find(holds).map_or("", |child| child.segment);
    // The scl type has a collection for every announceable type, which this module's test checks.
    below.child(segment)
}

fn standing(original: &Resource, uri: String) -> LiveAnnouncement {
    let expiration: Option<Timestamp> = original.representation.datetime("expirationTime");
    LiveAnnouncement { uri, digest: digest(&original.representation), expiration }
}

/// Builds the representation of the announcement: the link to the original, and the attributes that discovery and
/// access need.
fn body(scl: &Scl, original: &Resource, path: &Path, origin: &str, create: bool) -> Representation {
    let resource_type = original.representation.resource_type;
    let mut body = Representation::new(resource_type.announcement().unwrap_or(resource_type));
    if create {
        if let Some(id) = body.resource_type.id_attribute() {
            body.set(id.field.name, Value::Text(format!("{}Annc", path.name().unwrap_or_default())));
        }
        body.set("link", Value::Text(absolute(scl, origin, &scl.address(path))));
    }
    let strings = original.representation.get("searchStrings").cloned();
    body.set("searchStrings", strings.unwrap_or(Value::List(Vec::new())));
    if let Some(right) = original.representation.text("accessRightID") {
        body.set("accessRightID", Value::Text(absolute(scl, origin, right)));
    }
    if let Some(at) = original.representation.datetime("expirationTime") {
        body.set("expirationTime", Value::Datetime(at));
    }
    body
}

/// Returns a local address with `origin` in front; any other URI unchanged.
pub fn absolute(scl: &Scl, origin: &str, uri: &str) -> String {
    let local = scl.normalise(uri).0;
    if local.starts_with('/') { format!("{origin}{local}") } else { local }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::TYPES;

    #[test]
    fn every_announceable_type_has_a_collection_for_its_announcements() {
        let announceable: Vec<_> = TYPES.iter().filter(|def| def.announceable).collect();
        assert_eq!(announceable.len(), 6);
        for def in announceable {
            let path = collection(def.resource_type, &ParentApplication::none(), "gw");
            assert!(path.is_sound() && path.segments().len() == 1, "{}: {path}", def.name);
            let announcement = def.resource_type.announcement().expect("it has a type");
            assert!(announcement.is_announcement() && announcement.attribute("link").is_some());
        }
    }
}
