//! Compares the oneM2M tables with those of the standard, and checks that names round-trip.

use banyan_model::{
    Path,
    onem2m::{
        address::{id_of, names},
        id::{path_of, resource_id},
        types::TYPES,
    },
    tables::Mode,
};
use proptest::{prelude::*, sample::select};
use std::collections::BTreeMap;

type Row = BTreeMap<String, String>;

#[test]
fn types_and_attributes_match_the_standard() {
    let Some(dir) = banyan_testkit::skip::shared("onem2m/tables") else { return };
    let rows = |file: &str| -> Vec<Row> {
        csv::Reader::from_path(dir.join(file)).unwrap().deserialize().map(Result::unwrap).collect()
    };
    let attributes = [rows("attributes-core.csv"), rows("attributes-devices.csv")].concat();
    let (types, children) = (rows("resource-types.csv"), rows("children.csv"));
    let long_name =
        |number: u32| &types.iter().find(|row| row["number"] == number.to_string()).unwrap()["long"];
    let letters = |mode| match mode {
        Mode::Mandatory => "M",
        Mode::NotPermitted => "NP",
        _ => "O",
    };
    for of in TYPES.iter().filter(|of| of.stored.is_some()) {
        for attribute in of.attributes {
            let row = |kind: &str| {
                attributes.iter().find(|row| row["type"] == kind && row["short"] == attribute.name)
            };
            let row = row(of.long_name)
                .or_else(|| row(long_name(of.number)))
                .unwrap_or_else(|| panic!("{}.{}", of.name, attribute.name));
            let modes = (row["create"].as_str(), row["update"].replace("NA", "NP"));
            assert_eq!(
                (letters(attribute.create), letters(attribute.update).to_owned()),
                modes,
                "{}.{}",
                of.name,
                attribute.name
            );
        }
        for &parent in of.parents {
            let is_listed = children
                .iter()
                .any(|row| row["parent"] == *long_name(parent) && row["child"] == *long_name(of.number));
            assert!(is_listed, "{} below {parent}", of.name);
        }
    }
}

/// `apply` reads these tables, so a change would make replicas of two releases diverge.
#[test]
fn the_storage_layout_is_frozen() {
    let tables =
        [include_str!("../../tables/onem2m_types.csv"), include_str!("../../tables/onem2m_attributes.csv")];
    assert_eq!(
        xxhash_rust::xxh3::xxh3_64(tables.concat().as_bytes()),
        5_343_117_287_973_454_914,
        "add types and attributes to the tables of banyan-codec instead (docs/adding-a-resource.md)"
    );
}

proptest! {
    #[test]
    fn a_name_round_trips_through_its_path_and_its_id(
        collection in select(vec!["containers", "groups", "accessRights", "subscriptions"]),
        name in prop_oneof!["[A-Za-z0-9][A-Za-z0-9._-]{0,12}", "subscriptions|accessRightID|creationTime|latest"],
    ) {
        let path = Path::parse("applications/Cmyself").unwrap().child(collection).child(id_of(collection, &name));
        prop_assert_eq!(names(&path, Some("Notebook-AE")), Some(vec!["Notebook-AE", name.as_str()]));
        prop_assert_eq!(path_of(&resource_id(&path)), Some(path));
    }
}
