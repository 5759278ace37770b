//! The index of names, as release 0.4.0 has left it.

use super::test_shard::{TestShard, create, scl, with_store};
use crate::subtree::requests::reading_names;
use banyan_codec::readings::sparkplug;
use banyan_model::{
    Content, Operation, Path, Representation, ResourceType, Timestamp, Value,
    name_index::{NameHash, NameSet},
    tree::Tree,
    value::ContentForm,
};

#[test]
fn a_compressed_sparkplug_payload_may_have_any_name() {
    for (media_type, has_any_name) in [(sparkplug::MEDIA_TYPE, true), ("application/json", false)] {
        with_store(|store| {
            let mut shard = TestShard::with_steps(store);
            let container = Path::parse("/containers/c").expect("a path");
            shard.apply([create(&container, ResourceType::Container, Vec::new())]);
            for (at, media_type, name) in
                [(2_000, "text/plain", ""), (3_000, media_type, "algorithm"), (4_000, "text/plain", "")]
            {
                let content_type = Some(media_type.to_owned());
                let content = Content { content_type, bytes: "1".into(), form: ContentForm::Binary };
                let attributes = vec![("content", Value::Content(content))];
                let mut representation =
                    Representation { resource_type: ResourceType::ContentInstance, attributes };
                NameSet::from_iter([NameHash::of(name)]).mark(&mut representation);
                shard.at = Timestamp(at);
                let container = container.clone();
                shard.apply([Operation::CreateInstance {
                    container,
                    id: None,
                    representation,
                    readings: None,
                }]);
            }
            let times = reading_names::times(&Tree::new(&shard.replica.view(), &scl()), &container);
            let unknown = times.expect("readable").get(&NameHash::UNKNOWN).copied();
            assert_eq!(unknown, has_any_name.then_some(Timestamp(3_000)), "{media_type}");
        });
    }
}
