//! The announced types, which are derived from their originals (docs/decisions/0105).

use super::{AttributeDefinition, Definition, FLEX_CONTAINER, Layout, Rules};
use crate::onem2m::value_type::ValueType;
use banyan_model::{
    onem2m::{copies, types::number},
    tables::Mode,
};
use std::sync::Arc;

impl Definition {
    /// Returns the element name of the copies of a resource with this element name and type number.
    pub(crate) fn announced_element(element: &str, number: u32) -> String {
        [element, if number == FLEX_CONTAINER { "Annc" } else { "A" }].concat()
    }

    /// Returns the type of this type's copies; `None` if it cannot be announced. `link` is the attribute `lnk`.
    pub(super) fn announced(&self, link: &Arc<AttributeDefinition>) -> Option<Definition> {
        self.attribute(copies::ADDRESSES)?;
        let is_instance = self.layout.is_instance();
        let of_copy = |parent: &String| Some((number::ANNOUNCED + parent.parse::<u32>().ok()?).to_string());
        // The copy of a resource whose parent is not announced is a child of CSEBaseAnnc or of the remoteCSE.
        let roots =
            [number::ANNOUNCED + number::CSE_BASE, number::REMOTE_CSE, number::ANNOUNCED + FLEX_CONTAINER];
        // From release 4 on, a node can have a flexContainer.
        let node = (self.number == FLEX_CONTAINER).then_some(number::ANNOUNCED + number::NODE);
        let roots = roots.into_iter().chain(node).filter(|_| !is_instance).map(|root| root.to_string());
        let attributes =
            self.attributes.iter().filter(|attribute| !attribute.rules.is_local).map(|attribute| {
                // The CSE of the original has enforced the rules, and sends only some of the attributes.
                let is_identity = attribute.rules.is_announced && attribute.update == Mode::NotPermitted;
                Arc::new(AttributeDefinition {
                    create: if is_identity { attribute.create } else { Mode::Optional },
                    update: if is_identity || is_instance { Mode::NotPermitted } else { Mode::Optional },
                    value: if attribute.rules.is_not_copied {
                        ValueType::Unsupported
                    } else {
                        attribute.value.clone()
                    },
                    default: None,
                    rules: Rules {
                        is_custom: attribute.rules.is_custom,
                        is_not_zero: attribute.rules.is_not_zero,
                        ..Rules::default()
                    },
                    ..AttributeDefinition::clone(attribute)
                })
            });
        let element = Definition::announced_element(&self.element, self.number);
        Some(Definition {
            number: number::ANNOUNCED + self.number,
            management_definition: self.management_definition,
            specialization: self.specialization.clone(),
            parents: self.parents.iter().filter_map(of_copy).chain(roots).collect(),
            children: if is_instance { Vec::new() } else { vec![number::SUBSCRIPTION.to_string()] },
            attributes: [Arc::clone(link)].into_iter().chain(attributes).collect(),
            layout: Layout::of(&element, is_instance),
            has_instances: self.has_instances,
            element,
        })
    }

    /// Returns the type of the copies of a flexContainer.
    pub(crate) fn announced_specialization(&self) -> Option<Definition> {
        self.announced(&super::built_in::TABLES.link)
    }

    /// Returns true if a copy can have this attribute.
    pub(crate) fn may_announce(&self, name: &str) -> bool {
        self.attribute(name).is_some_and(|own| {
            !own.rules.is_local && !own.rules.is_not_copied && own.value != ValueType::Unsupported
        })
    }
}
