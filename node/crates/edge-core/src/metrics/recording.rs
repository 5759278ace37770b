//! Passes requests to the console's recorder, without the bodies that can hold secrets. Read-only users can see the records.

use banyan_console::{Recorder, recorder::OpenRecord};
use banyan_http::{RequestTap, Response};
use banyan_model::Path;
use banyan_net::Peer;
use banyan_registry::{
    documents::{DESIRED, REPORTED},
    masking::MASK,
};
use bytes::Bytes;
use http::{Request, Uri};

/// A request that is being recorded.
pub(super) struct Recording<'a> {
    record: OpenRecord<'a>,
    /// Set if the bodies are masked.
    private: Option<RequestTap>,
}

impl<'a> Recording<'a> {
    pub(super) fn begin<B>(
        recorder: &'a Recorder,
        request: &mut Request<B>,
        peer: &Peer,
    ) -> Option<Recording<'a>> {
        let record = recorder.begin(request, peer)?;
        let private = request.extensions().get::<RequestTap>().filter(|_| is_private(request.uri())).cloned();
        Some(Recording { record, private })
    }

    pub(super) fn end(self, response: &Response) {
        let Some(tap) = self.private else { return self.record.end(response) };
        banyan_http::internal::replace_tapped_body(&tap, MASK);
        let mut masked = Response::new(Bytes::from_static(MASK.as_bytes()).into());
        *masked.status_mut() = response.status();
        self.record.end(&masked);
    }
}

/// Returns true for the fleet API and for the containers `desired` and `reported`, also if `targetID` names them.
fn is_private(uri: &Uri) -> bool {
    let is_fleet = |path: &Path| {
        let is_in_tree = |name: &String| matches!(name.as_str(), "applications" | "containers" | "scls");
        let mut roots = path.segments().iter().take_while(|name| !is_in_tree(name));
        roots.any(|name| matches!(name.as_str(), "devices" | "presets"))
    };
    let has_secrets = |text: &str| {
        Path::parse(text).is_none_or(|path| {
            is_fleet(&path) || path.segments().iter().any(|name| matches!(name.as_str(), DESIRED | REPORTED))
        })
    };
    let mut parameters = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    has_secrets(uri.path())
        || parameters.any(|(name, target)| {
            name == "targetID" && Uri::try_from(&*target).map_or(true, |target| has_secrets(target.path()))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bodies_of_the_fleet_api_and_of_desired_and_reported_are_private() {
        for (uri, expected) in [
            ("/m2m/presets/wifi", true),
            ("/m2m/devices?protocol=mqtt", true),
            ("/m2m/applications/a/containers/%64esired/contentInstances/latest", true),
            ("/m2m?targetID=http://nscl/m2m/applications/a/containers/reported/contentInstances", true),
            ("/m2m?targetID=http://nscl/m2m/applications/a", false),
            ("/m2m/applications/devices/containers/power", false),
        ] {
            assert_eq!(is_private(&Uri::from_static(uri)), expected, "{uri}");
        }
    }
}
