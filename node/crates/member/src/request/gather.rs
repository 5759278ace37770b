//! Listing of a root collection, whose members are spread over all shards.
//!
//! For each page, every shard is asked for a batch of its members that follow the previous page in name order, and the
//! page ends where the first of these batches ends. Only one page is in memory at a time, and leaders may change
//! between pages.

use super::{RequestRouter, all_shards::unexpected_response};
use banyan_client::RequestError;
use banyan_model::{
    Body, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, Value,
    placement::Extent,
    primitive::{ListPlace, Listing},
    query::members,
    tree::Members,
};
use banyan_proto::{
    convert,
    v1::{self, answer::What, internal::Kind},
};
use std::time::Instant;

/// Minimum number of members requested from a shard, to limit the number of queries.
const SHARE_MIN: usize = 16;

impl RequestRouter {
    /// Completes the response of sclBase's own shard with the members of all shards.
    pub(super) async fn with_members(
        &self,
        mut response: ResponsePrimitive,
        collection: &'static str,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> ResponsePrimitive {
        let of = ResourceType::from_name(collection);
        let lists = match (&response.body, &request.listing, of) {
            (Body::Representation(body), _, Some(of)) if body.resource_type == of => members::lists(of, None),
            // attributeAccessor may select only one of the lists.
            (Body::Attribute { name, value: Value::References(_) }, listing, Some(of)) => {
                let alone = !matches!(listing, Listing::From(_)) || has_accessor(request);
                members::lists(of, alone.then_some((name.as_str(), &[][..])))
            }
            _ => return response,
        };
        if response.status != StatusCode::Ok {
            return response;
        }
        let members_max = self.inner.config.members_max;
        let page = match &request.listing {
            Listing::Whole => self.all_members(collection, members_max, deadline).await,
            Listing::First => self.page_of_members(collection, None, None, deadline).await,
            Listing::From(ListPlace { list, after }) => {
                // The lists after the first contain announced resources and are usually empty here.
                let later_list = lists.iter().find(|(name, _)| name == list && after.is_none());
                let member_type = later_list.map(|(_, member_type)| *member_type);
                self.page_of_members(collection, after.as_deref(), member_type, deadline).await
            }
        };
        let page = match page {
            Ok(page) => page,
            Err(error) => return error.response(),
        };
        if request.listing == Listing::Whole && page.more {
            return members::too_long(members_max).into();
        }
        let (listed, next) = members::cut(&lists, &request.listing, page);
        members::put_members(&mut response, listed);
        response.next = next;
        response
    }

    /// Returns all members, or stops with `more` set if there are more than `members_max`.
    async fn all_members(
        &self,
        collection: &str,
        members_max: usize,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        let mut all = Members::default();
        loop {
            let after = all.members.last().map(|(_, member)| member.id.clone());
            let page = self.page_of_members(collection, after.as_deref(), None, deadline).await?;
            all.members.extend(page.members);
            all.more = page.more;
            if all.members.len() > members_max {
                return Ok(Members { more: true, ..all });
            }
            if !all.more {
                return Ok(all);
            }
        }
    }

    /// Returns the members after a name, from all shards. With a `member_type`, members of other types may be left out.
    async fn page_of_members(
        &self,
        collection: &str,
        after: Option<&str>,
        member_type: Option<ResourceType>,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        let page_of = |shards: Vec<Extent>| async move {
            // Names are spread over the shards by their hash, so each shard has a similar share of the next members.
            let share = (members::PAGE.members / shards.len().max(1)).max(SHARE_MIN);
            let question = Kind::ListMembers(v1::ListMembers {
                collection: collection.to_owned(),
                after: after.map(str::to_owned),
                limit: u32::try_from(share).unwrap_or(u32::MAX),
                r#type: member_type.map(|member_type| member_type.name().to_owned()),
            });
            let places = shards.into_iter().map(Into::into).collect();
            let responses = self.ask_shards(&question, places, deadline).await?;
            let parts = responses.into_iter().map(|(_, answer)| match answer {
                What::Members(members) => Ok(convert::members(members)?),
                _ => Err(unexpected_response()),
            });
            Ok(members::joined(parts.collect::<Result<_, _>>()?, share))
        };
        self.of_all(page_of).await
    }
}

fn has_accessor(request: &RequestPrimitive) -> bool {
    request.filter.as_ref().is_ok_and(|filter| filter.attribute_accessor.is_some())
}
