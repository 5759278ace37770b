//! Interprets other SCLs' responses to announcement requests.

use super::{Action, AnnouncementOutcome, LiveAnnouncement, Step};
use crate::{Body, ResponsePrimitive, Scl, StatusCode, Uri};

/// The next action after a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The step is finished.
    Done(AnnouncementOutcome),
    /// The id is in use at the other SCL: RETRIEVE the resource to check if it is this announcement, then call
    /// [`verify`].
    Verify,
    /// Retry later.
    Again,
}

/// Returns true for an error response that may come from a proxy while the other SCL is unreachable. An SCL includes a
/// reason (errorInfo); a proxy's error page does not.
pub fn is_doubtful(response: &ResponsePrimitive) -> bool {
    let is_refusal = matches!(
        response.status,
        StatusCode::BadRequest
            | StatusCode::PermissionDenied
            | StatusCode::Forbidden
            | StatusCode::NotFound
            | StatusCode::MethodNotAllowed
    );
    is_refusal && response.info.is_empty()
}

/// Interprets the response to a step's request, which was sent to the SCL whose sclBase is `link`.
pub fn judge(step: &Step, scl: &Scl, link: &str, response: &ResponsePrimitive) -> Verdict {
    let ok = matches!(
        response.status,
        StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::Deleted
    );
    match (&step.action, response.status) {
        (_, status) if is_transient(status) => Verdict::Again,
        (Action::Wait, _) => Verdict::Again,
        (Action::Create { sent, .. }, _) if ok => {
            let uri = match &response.resource_uri {
                Some(uri) => resolve_uri(link, uri),
                None => step.uri(scl, link),
            };
            Verdict::Done(AnnouncementOutcome::Stands(LiveAnnouncement { uri, ..sent.clone() }))
        }
        (Action::Create { .. }, StatusCode::Conflict) => Verdict::Verify,
        (Action::Create { .. }, _) => Verdict::Done(AnnouncementOutcome::Refused),
        // Another resource is there, or none is visible: nothing to delete.
        (Action::Find, _) => Verdict::Done(
            existing_announcement(step, scl, link, response)
                .map_or(AnnouncementOutcome::Gone, AnnouncementOutcome::Stands),
        ),
        (Action::Update { .. } | Action::Delete { .. }, StatusCode::NotFound) => {
            Verdict::Done(AnnouncementOutcome::Gone)
        }
        // A rejected UPDATE is not retried, because the response would be the same.
        (Action::Update { sent, .. }, _) => Verdict::Done(AnnouncementOutcome::Stands(sent.clone())),
        (Action::Delete { .. }, _) if ok => Verdict::Done(AnnouncementOutcome::Gone),
        (Action::Delete { .. }, _) => Verdict::Done(AnnouncementOutcome::Kept),
    }
}

/// Interprets the RETRIEVE that follows a CONFLICT on CREATE. The id belongs either to this announcement, created by an
/// attempt whose response was lost, or to another resource.
pub fn verify(step: &Step, scl: &Scl, link: &str, response: &ResponsePrimitive) -> Verdict {
    match response.status {
        status if is_transient(status) => Verdict::Again,
        // It was deleted or expired in between; the next CREATE decides.
        StatusCode::NotFound => Verdict::Again,
        _ => Verdict::Done(
            existing_announcement(step, scl, link, response)
                .map_or(AnnouncementOutcome::Refused, AnnouncementOutcome::Stands),
        ),
    }
}

/// Returns the announcement in a RETRIEVE response, if it links to the original. Its other content does not matter,
/// because an UPDATE or a DELETE follows.
fn existing_announcement(
    step: &Step,
    scl: &Scl,
    link: &str,
    response: &ResponsePrimitive,
) -> Option<LiveAnnouncement> {
    let Body::Representation(announcement) = &response.body else { return None };
    let is_it =
        response.status == StatusCode::Ok && announcement.text("link") == Some(step.original.as_str());
    is_it.then(|| LiveAnnouncement { uri: step.uri(scl, link), digest: 0, expiration: None })
}

impl Step {
    /// Returns the result to record if the SCL is no longer registered.
    pub fn unregistered(&self) -> AnnouncementOutcome {
        match &self.action {
            Action::Create { .. } | Action::Update { .. } | Action::Wait => AnnouncementOutcome::Refused,
            Action::Delete { .. } | Action::Find => AnnouncementOutcome::Gone,
        }
    }

    /// Returns the result to record when the step has failed for too long.
    pub fn given_up(&self) -> AnnouncementOutcome {
        match &self.action {
            Action::Create { .. } | Action::Wait => AnnouncementOutcome::Refused,
            Action::Update { sent, .. } => AnnouncementOutcome::Stands(sent.clone()),
            Action::Delete { .. } => AnnouncementOutcome::Kept,
            Action::Find => AnnouncementOutcome::Gone,
        }
    }
}

/// Returns true for transient failures, which are worth retrying.
fn is_transient(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::RequestTimeout
            | StatusCode::InternalServerError
            | StatusCode::BadGateway
            | StatusCode::ServiceUnavailable
            | StatusCode::GatewayTimeout
    )
}

/// Returns a resourceURI of the other SCL; a relative one gets the authority at which that SCL was reached.
fn resolve_uri(link: &str, uri: &str) -> String {
    if !uri.starts_with('/') {
        return uri.to_owned();
    }
    format!("{}{uri}", Uri::parse(link).map_or("", |link| link.origin))
}
