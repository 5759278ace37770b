//! An accessRight of another SCL names its holders relative to that SCL. Read here unchanged, a grant to its application
//! `meter` would admit this SCL's application of the same name.

use crate::{Path, Representation, Uri, Value, route::is_at_or_below, value::Struct};

/// The collections of sclBase in which an accessRight can be.
const ROOTS: [&str; 3] = ["/accessRights/", "/applications/", "/scls/"];

/// Replaces that SCL's paths, bare names and application IDs by absolute URIs, in an accessRight retrieved from `uri`.
pub fn qualify_holders(access_right: &mut Representation, uri: &str) {
    let Some(Uri { origin, path, .. }) = Uri::parse(uri) else { return };
    let base = &path[..ROOTS.iter().filter_map(|root| path.find(root)).min().unwrap_or(0)];
    for (name, value) in &mut access_right.attributes {
        if let ("permissions" | "selfPermissions", Value::Struct(permissions)) = (*name, value) {
            qualify(permissions, origin, base);
        }
    }
}

fn qualify(element: &mut Struct, origin: &str, base: &str) {
    for field in &mut element.fields {
        match field {
            ("holderRef" | "domain", Value::Text(path)) if is_at_or_below(path.trim(), base) => {
                *path = [origin, path.trim()].concat();
            }
            ("holderRef", Value::Text(name)) if !name.contains(['/', ':']) => {
                *name = format!("{origin}{base}/applications/{}", name.trim());
            }
            ("applicationIDs", Value::List(ids)) => {
                let applications = Path::scl_base().child("applications");
                let address = |id: String| format!("{origin}{base}{}", applications.child(id));
                let fields = ids.drain(..).map(|id| ("holderRef", Value::Text(address(id)))).collect();
                *field = ("holderRefs", Value::Struct(Struct { name: "HolderRefListType", fields }));
            }
            (_, Value::Struct(inner)) => qualify(inner, origin, base),
            _ => {}
        }
    }
}
