//! The tables that `--print-config` writes.

use super::{Coap, Config, Console, Cors, Devices, Egress, Limits, Mid, Mqtt, NodeTls, OneM2m, ServerTls};
use banyan_program::settings_sample::SampleTable;
use documented::DocumentedFields;

/// Returns the tables of an edge's settings file, limited to the top-level keys for which `is_wanted` returns true.
pub fn sample_tables(is_wanted: fn(&str) -> bool) -> Vec<SampleTable> {
    let unwanted = Config::FIELD_NAMES.iter().filter(|key| !is_wanted(key));
    let top = unwanted.fold(SampleTable::of::<Config>("").without("further"), |top, key| top.without(key));
    let section = |name, table: fn(&'static str) -> SampleTable| is_wanted(name).then(|| table(name));
    let tables = [
        Some(top),
        section("tls", SampleTable::of::<ServerTls>),
        section("node_tls", SampleTable::of::<NodeTls>),
        section("limits", SampleTable::of::<Limits>),
        section("egress", SampleTable::of::<Egress>),
        section("mid", SampleTable::of::<Mid>),
        section("devices", SampleTable::of::<Devices>),
        section("coap", SampleTable::of::<Coap>),
        section("mqtt", SampleTable::of::<Mqtt>),
        section("onem2m", SampleTable::of::<OneM2m>),
        section("console", SampleTable::of::<Console>),
        section("cors", SampleTable::of::<Cors>),
    ];
    tables.into_iter().flatten().collect()
}
