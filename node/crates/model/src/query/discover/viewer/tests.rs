use super::{
    super::{
        Search, discover_as,
        paged::discover_paged_as,
        tests::{apply_all, create, instance},
    },
    *,
};
use crate::{
    Entity, ResourceType,
    access::{self, Flag, readers::ReaderId},
    filter::FilterCriteria,
    fixture::scl,
    memory::Memory,
    tree::Tree,
};

type Error = <Memory as TreeView>::Error;

const LAST: Slot = Slot(u64::MAX);

/// An application whose ranges have up to `range_len` resources.
struct Owner<'a> {
    memory: &'a Memory,
    entity: Entity,
    range_len: usize,
    skips: usize,
}

impl Viewer<Error> for Owner<'_> {
    fn is_hidden(&mut self, governing: &GoverningRight) -> Result<bool, Error> {
        Ok(access::decide(&scl(), governing, None, &self.entity, Flag::Discover).is_err())
    }

    fn hidden_range(
        &mut self,
        kind: RangeKind,
        from: Option<&Position>,
    ) -> Result<Option<HiddenRange>, Error> {
        let Some(last_index) = self.range_len.checked_sub(1) else { return Ok(None) };
        let (mut paths, _) = kind.step(self.memory, from.unwrap_or(&Position::start(Slot(0))), LAST)?;
        paths.truncate(self.range_len);
        let readers = kind.readers(&Tree::new(self.memory, &scl()), &paths)?;
        let is_hidden = readers.rights_for(ReaderId::of(&scl(), &self.entity)).is_some();
        self.skips += usize::from(is_hidden);
        let end = paths.get(last_index).map(|path| Position::after(path.clone(), 0));
        Ok(is_hidden.then_some(HiddenRange { end, visits: 100 }))
    }
}

fn tree() -> Memory {
    let mut operations = Vec::new();
    for application in 0..12 {
        let root = format!("applications/a{application}");
        operations.push(create(&root, ResourceType::Application, &[]));
        for container in 0..application % 4 * 5 {
            let container = format!("{root}/containers/c{container}");
            operations.push(create(&container, ResourceType::Container, &[]));
            operations.extend(["i1", "i2"].map(|id| instance(&container, id, "1", "")));
        }
    }
    apply_all(operations)
}

/// Returns the results of a search with cursors, and of one with positions.
fn results(owner: &mut Owner<'_>, search: &Search, visits: usize) -> [Vec<String>; 2] {
    let (mut with_cursors, mut cursor) = (Vec::new(), Some(None));
    while let Some(from) = cursor {
        let page = discover_as(owner.memory, &scl(), search, from, visits, owner).expect("memory reads");
        with_cursors.extend(page.candidates.into_iter().map(|candidate| candidate.uri));
        cursor = page.next.map(Some);
    }
    let (mut with_positions, mut position) = (Vec::new(), Some(Position::start(Slot(0))));
    while let Some(from) = position {
        let step =
            discover_paged_as(owner.memory, &scl(), search, (&from, LAST), owner).expect("memory reads");
        with_positions.extend(step.matches.into_iter().map(|(candidate, _)| candidate.uri));
        position = step.next;
    }
    [with_cursors, with_positions]
}

#[test]
fn skipping_hidden_ranges_changes_no_result() {
    let memory = tree();
    let below =
        |uri: &str| FilterCriteria { search_prefix: Some(uri.to_owned()), ..FilterCriteria::default() };
    let with_instances = FilterCriteria { meta_data_only: true, ..FilterCriteria::default() };
    for (criteria, count) in
        [(FilterCriteria::default(), 102), (with_instances, 282), (below("/m2m/applications/a3"), 16)]
    {
        let search = Search::new(&scl(), &criteria).expect("valid criteria");
        let (mut found, mut skips) = (0, 0);
        for application in 0..12 {
            let entity = Entity(format!("/m2m/applications/a{application}"));
            let owner = |range_len| Owner { memory: &memory, entity: entity.clone(), range_len, skips: 0 };
            let expected = results(&mut owner(0), &search, 256);
            found += expected[0].len();
            for (range_len, visits) in [(1, 1), (2, 7), (3, 256), (40, 150)] {
                let mut owner = owner(range_len);
                assert_eq!(results(&mut owner, &search, visits), expected, "{entity:?} {range_len} {visits}");
                skips += owner.skips;
            }
        }
        assert!(found >= count && skips > 0, "{criteria:?}: {found} results, {skips} skips");
    }
}
