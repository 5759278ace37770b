//! Rejects the criteria of a subscription (`enc`) that no event could match (docs/standard/onem2m/procedures.md 4).

use super::{Call, address::Address, answer::OneM2mResponse};
use banyan_codec::onem2m::Definition;
use banyan_model::{
    Method, Representation,
    onem2m::{address::parent, extra, generic},
    onem2m_request::Purpose,
};

impl Call {
    /// Checks the attribute names and the child types in a new subscription, or in the changes to one.
    pub(super) async fn check_criteria(
        &self,
        method: Method,
        address: &Address,
        subscription: &Representation,
    ) -> Result<(), OneM2mResponse> {
        self.check_short_names("enc: atr", extra::texts(subscription, extra::WATCHED)).await?;
        let criteria = extra::texts(subscription, extra::CRITERIA).iter();
        let children: Vec<u32> = criteria.filter_map(|text| text.strip_prefix("ty=")?.parse().ok()).collect();
        // The members of a group may have different types.
        if children.is_empty() || self.parameters.is_old || address.after_fan_out_point().is_some() {
            return Ok(());
        }
        let target = self.authorize(method, address, subscription).await?.path;
        // The target of a CREATE is a collection of the subscribed-to resource.
        let watched =
            if method == Method::Create { target.parent().unwrap_or_default() } else { parent(&target) };
        let watched = self.locate_by(&watched.into(), self.cse.question(Purpose::Location)).await?.view;
        let of = generic::type_number(&watched).unwrap_or_default();
        match children.into_iter().find(|child| Definition::excludes_child(of, *child)) {
            Some(child) => Err(OneM2mResponse::bad_request(format!(
                "enc: chty: a resource of type {of} has no children of type {child}; subscribe to their direct parent"
            ))),
            None => Ok(()),
        }
    }
}
