//! Code that was written for any release still compiles. `generate` writes a file for each release that uses all of its
//! public names, signatures, fields and traits; compiling these files is the test (docs/testing.md).

#![allow(
    deprecated,
    unused,
    irrefutable_let_patterns,
    clippy::all,
    rust_2018_idioms,
    reason = "generated code that is compiled and never run"
)]

mod release_0_1_0 {
    include!("0.1.0.rs");
}

mod release_0_2_0 {
    include!("0.2.0.rs");
}

mod release_0_3_0 {
    include!("0.3.0.rs");
}

mod release_0_4_0 {
    include!("0.4.0.rs");
}

/// Every release that has golden files has checks, so a release cannot be forgotten here.
#[test]
fn every_release_is_included() {
    let releases = include_str!("../../../proto/golden/released.txt");
    for (version, _) in
        releases.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '))
    {
        assert!(
            include_str!("main.rs").contains(&format!("include!(\"{version}.rs\")")),
            "generate {version}"
        );
    }
}

/// An implementation of either name of a renamed trait method serves callers of the other one.
#[test]
fn old_and_new_names_of_a_trait_method_call_each_other() {
    use banyan::admin::Probe;
    use banyan_metrics::Page;

    struct Old;
    impl Probe for Old {
        fn not_ready(&self) -> Option<String> {
            None
        }
        fn tell(&self, page: &mut Page<'_>) -> std::fmt::Result {
            page.gauge("old", "A gauge of an old implementation.", 1)
        }
    }

    struct Present;
    impl Probe for Present {
        fn not_ready(&self) -> Option<String> {
            None
        }
        fn write_metrics(&self, page: &mut Page<'_>) -> std::fmt::Result {
            Old.tell(page)
        }
    }

    let by_old_name = banyan_metrics::write("", |page| Present.tell(page)).text;
    let by_present_name = banyan_metrics::write("", |page| Old.write_metrics(page)).text;
    assert!(by_old_name.contains("banyan_old 1"), "{by_old_name}");
    assert_eq!(by_old_name, by_present_name);
}
