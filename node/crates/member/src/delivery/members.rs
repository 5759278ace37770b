//! Adds the member list to a notification about one of sclBase's collections. The members are spread over all shards,
//! so the outbox entry lists none.

use super::{dispatcher::DispatcherContext, source::Source};
use banyan_model::{
    Body, Entity, Method, Path, RequestPrimitive, ResourceType, StatusCode, Timestamp, Value, admit,
    filter::FilterCriteria, outbox, query::members, value::NamedReference,
};
use std::time::{Duration, Instant};

/// Maximum age at which a member counts as new when the notification is built.
const NEW_FOR: Duration = Duration::from_secs(60);

/// Completes a notification with the result of a RETRIEVE by the subscriber. If the collection has more than
/// `request.members_max` members, only the new ones are listed. `at` is the time at which the collection changed.
pub(super) async fn listed<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    at: Timestamp,
    mut notify: outbox::Notify,
) -> outbox::Notify {
    let watched = queue.parent().and_then(|subscriptions| subscriptions.parent()).unwrap_or_default();
    let collection = watched.root_collection().and_then(ResourceType::from_name);
    let (Some(collection), Some(creator)) = (collection, notify.creator.clone()) else { return notify };
    let lists = members::lists(collection, None);
    let listed_path = match &notify.body {
        Body::Representation(body) if body.resource_type == collection => watched.clone(),
        Body::Attribute { name, .. } if lists.iter().any(|(list, _)| list == name) => {
            watched.child(name.as_str())
        }
        _ => return notify,
    };
    let subscriber = Entity(creator);
    let deadline = Instant::now() + context.config.timeout;
    let retrieve = RequestPrimitive::new(Method::Retrieve, Path::scl_base(), subscriber.clone());
    let answer = source.call(&source.scl().address(&listed_path), retrieve, deadline).await;
    match answer.body {
        body @ (Body::Representation(_) | Body::Attribute { .. }) if answer.status == StatusCode::Ok => {
            notify.body = body;
        }
        _ if answer.status == StatusCode::Forbidden => {
            // The first list holds the collection's own members; the others hold announced members.
            let Some((list, member_type)) = lists.first() else { return notify };
            let created = new_members(source, &watched, *member_type, at, subscriber, deadline).await;
            match &mut notify.body {
                Body::Representation(body) => body.set(list, Value::References(created)),
                Body::Attribute { name, value } if name == list => *value = Value::References(created),
                _ => {}
            }
        }
        _ => {
            tracing::debug!(subscription = %queue, status = ?answer.status, "cannot list members, notifying without them")
        }
    }
    notify
}

/// Returns the members of a root collection that the subscriber may discover and that were created shortly before `at`.
async fn new_members<S: Source>(
    source: &S,
    collection: &Path,
    member_type: ResourceType,
    at: Timestamp,
    subscriber: Entity,
    deadline: Instant,
) -> Vec<NamedReference> {
    let scl = source.scl();
    let age = i64::try_from(NEW_FOR.as_millis()).unwrap_or(i64::MAX);
    let filter = FilterCriteria {
        search_prefix: Some(scl.address(collection)),
        created_after: Some(Timestamp(at.0.saturating_sub(age))),
        // Restricts the search to resource types that have this id attribute.
        attribute_accessor: member_type.id_attribute().map(|id| id.field.name.to_owned()),
        ..FilterCriteria::default()
    };
    let discover = RequestPrimitive {
        filter: Ok(filter),
        ..RequestPrimitive::new(Method::Retrieve, Path::scl_base(), subscriber)
    };
    let response = source.call(&scl.address(&admit::discovery()), discover, deadline).await;
    let Body::Representation(found) = &response.body else { return Vec::new() };
    let Some(Value::List(uris)) = found.get("discoveryURI") else { return Vec::new() };
    let member = |uri: &String| {
        let path = scl.local_path(uri).filter(|path| path.parent().as_ref() == Some(collection))?;
        Some(NamedReference { id: path.name()?.to_owned(), uri: uri.clone() })
    };
    uris.iter().filter_map(member).collect()
}
