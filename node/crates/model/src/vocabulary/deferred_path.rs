//! Paths of asynchronous requests and their responses ([`crate::deferred`]). They cannot collide with resource paths.

use crate::{Entity, Path, SubtreeRoot};
use xxhash_rust::xxh3::xxh3_128;

const COLLECTION: &str = "applications";
const ACCEPTED: &str = "accepted";
const ANSWERED: &str = "answered";

/// Returns the subtree that holds an entity's asynchronous requests.
pub fn home(entity: &Entity) -> SubtreeRoot {
    SubtreeRoot::Named {
        collection: COLLECTION,
        name: format!("later/{:032x}", xxh3_128(entity.0.as_bytes())),
    }
}

/// Returns the path at which a request is stored until it is executed, and its response until it is fetched.
pub fn place(entity: &Entity, correlation_id: &str) -> Path {
    home(entity).path().child(ACCEPTED).child(correlation_id)
}

/// Returns the queue for the response that is sent to the contact.
pub fn answers(place: &Path) -> Option<Path> {
    beside(place, ACCEPTED, ANSWERED)
}

/// Returns the path of another request of the same entity.
pub fn neighbour(place: &Path, correlation_id: &str) -> Path {
    place.subtree().path().child(ACCEPTED).child(correlation_id)
}

/// Returns the path of the request that a response queue belongs to.
pub fn answered(queue: &Path) -> Option<Path> {
    beside(queue, ANSWERED, ACCEPTED)
}

/// Returns true for the path of an asynchronous request ([`place`]).
pub fn is_place(path: &Path) -> bool {
    beside(path, ACCEPTED, ANSWERED).is_some()
}

/// Returns the correlationID in a request's path.
pub fn correlation_id(place: &Path) -> &str {
    place.name().unwrap_or_default()
}

fn beside(path: &Path, of: &str, other: &str) -> Option<Path> {
    let [collection, root, kind, id] = path.segments() else { return None };
    let is_ours = collection == COLLECTION && root.contains('/') && kind == of;
    is_ours.then(|| Path::from_segments(vec![collection.clone(), root.clone(), other.to_owned(), id.clone()]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_path_belongs_to_its_entity_and_cannot_be_a_resource() {
        let one = Entity("/m2m/applications/a".into());
        let other = Entity("/m2m/applications/b".into());
        let place_of_one = place(&one, "9/../x");
        assert_eq!(place_of_one.subtree(), home(&one));
        assert_ne!(home(&one), home(&other));
        assert!(is_place(&place_of_one));
        let answers = answers(&place_of_one).unwrap();
        assert!(!is_place(&answers));
        assert_eq!(answered(&answers), Some(place_of_one.clone()));
        assert_eq!(correlation_id(&place_of_one), "9/../x");
        assert!(!is_place(&Path::parse("applications/a/accepted/x").unwrap()));
    }
}
