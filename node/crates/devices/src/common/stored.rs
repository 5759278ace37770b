//! Access to the resource tree for device sessions: objects of a device's own data model, and requests on behalf of the
//! SCL.

use banyan_client::{Client, RequestError};
use banyan_management::{common::Fault, cwmp::ObjectReport};
use banyan_model::{
    Body, Entity, Method, Operation, Path, RequestPrimitive, ResponsePrimitive, Scl, StatusCode, Value,
    admit,
    filter::FilterCriteria,
    primitive::Conditions,
    query::{REPORTS, WantedObject},
    value::{Element, Representation},
};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The attribute that holds the parameters of a management object without an ETSI type, and the namespaces of those
/// parameters.
pub(crate) const PARAMETERS: &str = "##other";
const NAMESPACE: &str = "urn:broadband-forum-org:cwmp:datamodel";
const NAMESPACE_OF_NODES: &str = "urn:banyan:oma-dm";
/// Name of the element that reports why the device rejected an object.
const FAULT: &str = "fault";
/// Maximum attempts to update a resource that is being modified concurrently.
const ATTEMPTS_MAX: usize = 5;
/// Maximum wait for an application's request to store the values that the device accepted.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Attributes that applications may set, which updates preserve.
pub(crate) const PRESERVED_ATTRIBUTES: [&str; 5] =
    ["expirationTime", "accessRightID", "searchStrings", "contentType", "description"];
/// Sends requests to the resource tree on behalf of the SCL.
pub(crate) struct TreeClient<'a> {
    pub(crate) client: &'a Client,
    pub(crate) scl: &'a Scl,
    pub(crate) deadline: Instant,
    has_temporary_failure: AtomicBool,
}

impl<'a> TreeClient<'a> {
    pub(crate) fn new(client: &'a Client, scl: &'a Scl, deadline: Instant) -> TreeClient<'a> {
        TreeClient { client, scl, deadline, has_temporary_failure: AtomicBool::new(false) }
    }

    /// Returns true if the last request has failed, and may succeed later.
    pub(crate) fn has_temporary_failure(&self) -> bool {
        self.has_temporary_failure.load(Ordering::Relaxed)
    }

    fn record(&self, result: Result<ResponsePrimitive, RequestError>) -> Result<ResponsePrimitive, String> {
        let is_temporary = match &result {
            Ok(response) => response.status == StatusCode::ServiceUnavailable,
            Err(error) => !matches!(error, RequestError::Refused(_) | RequestError::Answer(_)),
        };
        self.has_temporary_failure.store(is_temporary, Ordering::Relaxed);
        result.map_err(|error| error.to_string())
    }

    /// Writes device parameters into the management object that an application created for them.
    ///
    /// # Errors
    /// Returns the error that the tree reported.
    pub(crate) async fn write_parameters(
        &self,
        object: &WantedObject,
        report: &ObjectReport,
    ) -> Result<(), String> {
        self.write_elements(object, &elements(&object.original, report)).await
    }

    /// Like [`Self::write_parameters`], for parameters that are already converted to elements.
    pub(crate) async fn write_elements(
        &self,
        object: &WantedObject,
        children: &[Element],
    ) -> Result<(), String> {
        for _ in 0..ATTEMPTS_MAX {
            let response = self.send_request(Method::Retrieve, &object.path, Body::None).await?;
            let Body::Representation(stored) = &response.body else {
                // The object was deleted in the meantime.
                return Ok(());
            };
            if stored.elements() == children {
                return Ok(());
            }
            let mut representation = Representation::new(stored.resource_type);
            let children = children.to_vec();
            representation.set(PARAMETERS, Value::Any(Element { children, ..Element::default() }));
            for name in PRESERVED_ATTRIBUTES {
                if let Some(value) = stored.get(name) {
                    representation.set(name, value.clone());
                }
            }
            // Write to the tree directly with an `Operation`, because an UPDATE request would be forwarded to the
            // device.
            let operation = Operation::Update {
                path: object.path.clone(),
                representation,
                conditions: Conditions {
                    if_match: response.etag.into_iter().collect(),
                    ..Conditions::default()
                },
            };
            let update = self.client.operate(&object.path.subtree(), &operation, self.deadline).await;
            let update = self.record(update)?;
            // A failed precondition means that an application wrote concurrently. Retry to preserve its change.
            if update.status != StatusCode::PreconditionFailed {
                return check_status(&update);
            }
        }
        Err(format!("failed to update {}: too many concurrent updates", object.path))
    }

    /// Waits until a management object has these parameters. The wait is short, because the request that writes them
    /// may have given up.
    ///
    /// # Errors
    /// Returns the error that the tree reported.
    pub(crate) async fn wait_for(
        &self,
        resource: &Path,
        parameters: &[(String, String)],
    ) -> Result<(), String> {
        let until = self.deadline.min(Instant::now() + POLL_TIMEOUT);
        while !parameters.is_empty() && Instant::now() < until {
            let response = self.send_request(Method::Retrieve, resource, Body::None).await?;
            let Body::Representation(stored) = &response.body else { return Ok(()) };
            let has = |(name, value): &(String, String)| {
                stored.elements().iter().any(|element| element.name == *name && element.text == *value)
            };
            if parameters.iter().all(has) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Records a new object's path on the device in its resource, with the fault if the device rejected the object or
    /// its values. Returns false if nothing was written, which includes the case that `is_first` is set and a path is
    /// already recorded.
    ///
    /// # Errors
    /// Returns the error that the tree reported.
    pub(crate) async fn write_new_object(
        &self,
        resource: &Path,
        original: &str,
        fault: Option<&Fault>,
        is_first: bool,
    ) -> Result<bool, String> {
        let response = self.send_request(Method::Retrieve, resource, Body::None).await?;
        let (Body::Representation(stored), Some(etag)) = (response.body, response.etag) else {
            return Ok(false);
        };
        if is_first && stored.get("originalMO").is_some() {
            return Ok(false);
        }
        let mut children: Vec<Element> =
            stored.elements().iter().filter(|element| element.namespace != REPORTS).cloned().collect();
        children.extend(fault.map(fault_element));
        let mut representation = Representation::new(stored.resource_type);
        representation.set("originalMO", Value::Text(original.to_owned()));
        representation.set(PARAMETERS, Value::Any(Element { children, ..Element::default() }));
        if let Some(right) = stored.get("accessRightID") {
            representation.set("accessRightID", right.clone());
        }
        let conditions = Conditions { if_match: vec![etag], ..Conditions::default() };
        let operation = Operation::Update { path: resource.clone(), representation, conditions };
        let update = self.client.operate(&resource.subtree(), &operation, self.deadline).await;
        Ok(self.record(update)?.status == StatusCode::Ok)
    }

    /// Writes the device's connection request address into its scl.
    ///
    /// # Errors
    /// Returns the error that the tree reported.
    pub(crate) async fn write_trigger_address(&self, scl: &Path, address: &str) -> Result<(), String> {
        let name = "remTriggerAddr";
        let body = Body::Attribute { name: name.to_owned(), value: Value::Text(address.to_owned()) };
        match self.send_request(Method::Update, &scl.child(name), body).await? {
            // In open mode a device needs no password, but its scl must still exist.
            answer if answer.status == StatusCode::NotFound => Err(format!("{scl} does not exist")),
            answer => check_status(&answer),
        }
    }

    /// Returns the resources that have a searchString.
    pub(crate) async fn discover(&self, search_string: String) -> Result<Vec<Path>, String> {
        let mut search =
            RequestPrimitive::new(Method::Retrieve, admit::discovery(), Entity(self.scl.base.clone()));
        search.filter =
            Ok(FilterCriteria { search_string: vec![search_string], ..FilterCriteria::default() });
        let response = self.send(search).await?;
        check_status(&response)?;
        let Body::Representation(discovery) = &response.body else { return Ok(Vec::new()) };
        let Some(Value::List(uris)) = discovery.get("discoveryURI") else { return Ok(Vec::new()) };
        Ok(uris.iter().filter_map(|uri| self.scl.local_path(uri)).collect())
    }

    pub(crate) async fn send_request(
        &self,
        method: Method,
        target: &Path,
        body: Body,
    ) -> Result<ResponsePrimitive, String> {
        let request = RequestPrimitive::new(method, target.clone(), Entity(self.scl.base.clone()));
        self.send(RequestPrimitive { body, ..request }).await
    }

    pub(crate) async fn send(&self, request: RequestPrimitive) -> Result<ResponsePrimitive, String> {
        loop {
            match self.client.submit(request.clone(), self.deadline).await {
                // Retry, because the device would otherwise have to report everything again.
                Err(RequestError::Busy { retry_after }) if Instant::now() + retry_after < self.deadline => {
                    sleep(retry_after).await;
                }
                answer => return self.record(answer),
            }
        }
    }
}

pub(crate) fn check_status(response: &ResponsePrimitive) -> Result<(), String> {
    match response.status {
        StatusCode::Ok | StatusCode::Created => Ok(()),
        status => Err(format!("{status:?} {}", response.info)),
    }
}

/// Returns the XML elements that represent a device object.
pub(crate) fn elements(original: &str, report: &ObjectReport) -> Vec<Element> {
    let namespace = if original.starts_with("./") { NAMESPACE_OF_NODES } else { NAMESPACE };
    // Some OMA DM node names are not valid element names.
    let parameters = report.parameters.iter().filter(|(name, _)| is_element_name(name));
    let element = |(name, text): &(String, String)| Element {
        namespace: namespace.to_owned(),
        name: name.clone(),
        text: text.clone(),
        ..Element::default()
    };
    parameters.map(element).chain(report.fault.as_ref().map(fault_element)).collect()
}

fn fault_element(fault: &Fault) -> Element {
    Element {
        namespace: REPORTS.to_owned(),
        name: FAULT.to_owned(),
        text: format!("{} {}", fault.code, fault.text),
        ..Element::default()
    }
}

/// Returns true for a valid XML element name.
fn is_element_name(name: &str) -> bool {
    let begins = |c: char| c.is_alphabetic() || c == '_';
    name.starts_with(begins) && name.chars().all(|c| begins(c) || c.is_numeric() || matches!(c, '-' | '.'))
}
