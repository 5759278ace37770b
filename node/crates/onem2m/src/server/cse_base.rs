//! CSEBase, whose attributes come from the edge's settings instead of a record (docs/standard/onem2m/resources.md 2).

use super::{Call, Cse, answer::OneM2mResponse};
use banyan_http::Handler;
use banyan_model::{
    Body, Method, Path, Representation, RequestPrimitive, ResourceType, StatusCode, Timestamp, Value,
    onem2m::{extra, filter::fits, generic, id::reference, shown::ShownResource},
};
use banyan_program::clock;
use serde_json::{Map, Value as Json};
use std::collections::BTreeSet;

/// The ETSI M2M collections whose accessRight decides who may create a child of CSEBase.
const GOVERNED_COLLECTIONS: [&str; 3] = ["containers", "groups", "accessRights"];
/// The attributes that the standard allows in a CSEBase, and that this one may lack.
const OPTIONAL: [&str; 8] = ["acpi", "lbl", "et", "daci", "cstn", "nl", "esi", "loc"];

impl Cse {
    /// Returns the attributes of CSEBase, except for `acpi`.
    pub(super) fn attributes(&self, is_old: bool) -> Map<String, Json> {
        let mut attributes = self.dialect(is_old).cse_base(&self.public_uri, Timestamp(clock::now_ms()));
        if !is_old {
            attributes.insert("spi".to_owned(), format!("//{}", self.provider).into());
            attributes.insert("ici".to_owned(), format!("/{}", self.names.id).into());
        }
        attributes
    }
}

impl Call {
    /// Returns CSEBase. Only `acpi` needs the cluster, so it is returned only if `atrl` names it.
    pub(super) async fn cse_base(&self) -> Result<OneM2mResponse, OneM2mResponse> {
        let mut view = Representation::new(ResourceType::SclBase);
        view.set(extra::ADDRESS, Value::Text(self.cse.scl.base.clone()));
        self.check_conditions(&view)?;
        let mut attributes = self.cse.attributes(self.parameters.is_old);
        self.check_selection("m2m:cb", |name| attributes.contains_key(name) || OPTIONAL.contains(&name))?;
        if self.parameters.selects_policies() {
            let policies = self.cse_base_policies().await?;
            attributes.extend(
                (!policies.is_empty()).then(|| (extra::POLICIES.to_owned(), Json::from_iter(policies))),
            );
        }
        Ok(OneM2mResponse::ok(self.parameters.selected("m2m:cb".to_owned(), attributes)))
    }

    async fn cse_base_policies(&self) -> Result<BTreeSet<String>, OneM2mResponse> {
        let Cse { scl, names, forwarder, .. } = &*self.cse;
        let mut policies = BTreeSet::new();
        for collection in GOVERNED_COLLECTIONS {
            // Unlike the whole collection, the attribute is read without a listing of all shards.
            let attribute = Path::scl_base().child(collection).child("accessRightID");
            let request = RequestPrimitive::new(Method::Retrieve, attribute, self.originator.entity.clone());
            let response = forwarder.handle(request).await;
            match (&response.body, response.status) {
                (Body::Attribute { value: Value::Text(uri), .. }, _) => {
                    policies.insert(reference(scl, &names.id, uri));
                }
                // The collection has no accessRight, or the originator may not know of it.
                (_, StatusCode::NotFound | StatusCode::PermissionDenied) => {}
                _ => return Err(self.refusal(response)),
            }
        }
        Ok(policies)
    }

    /// Returns a view as filters see it.
    pub(super) fn for_filter(&self, view: &Representation) -> Option<ShownResource> {
        let mut shown = ShownResource::new(&self.cse.scl, &self.cse.names.id, view)?;
        if shown.path.segments().is_empty() {
            let attributes = self.cse.attributes(self.parameters.is_old);
            let texts: Vec<_> =
                attributes.iter().map(|(name, value)| (name.as_str(), value.to_string())).collect();
            let named = texts.iter().map(|(name, json)| (*name, json.as_str())).collect();
            shown.attributes.retain(|(_, value)| matches!(value, Value::Datetime(_)));
            shown.attributes.push((generic::NAMED, generic::named_value(&named)));
        }
        Some(shown)
    }

    /// Returns the filter criteria for the nodes, to which the name and the resource-ID of CSEBase are empty.
    pub(super) fn criteria_for_nodes(&self) -> Vec<(String, String)> {
        let criteria = self.parameters.filter.parameters();
        let of_cse_base = criteria.iter().filter(|(name, pattern)| match name.as_str() {
            "pi" | "p.ri" => fits(pattern, &self.cse.names.id),
            "p.rn" => fits(pattern, &self.cse.names.name),
            _ => false,
        });
        criteria.iter().cloned().chain(of_cse_base.map(|(name, _)| (name.clone(), String::new()))).collect()
    }
}
