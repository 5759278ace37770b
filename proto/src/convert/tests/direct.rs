//! The fast-path encoder and decoder produce the same results as the generated types.

use super::strategy;
use crate::{
    convert::{ConversionError, decode, encode, whole},
    v1,
};
use banyan_model::{
    Body, Command, Content, Entity, Method, Operation, Path, Representation, RequestId, RequestPrimitive,
    ResourceType, ResponsePrimitive, StatusCode, Timestamp, Value, value::ContentForm,
};
use bytes::Bytes;
use proptest::prelude::*;
use prost::Message;

/// Decodes a message with the generated types.
fn generated<M, T>(bytes: &Bytes) -> Result<T, ConversionError>
where
    M: Message + Default,
    T: TryFrom<M, Error = ConversionError>,
{
    M::decode(bytes.clone())?.try_into()
}

fn check(bytes: &Bytes) {
    if let Some(command) = decode::command(bytes) {
        assert_eq!(whole::<v1::Command>("command", bytes.clone()).and_then(TryInto::try_into), Ok(command));
    }
    if let Some(request) = decode::request(bytes) {
        assert_eq!(generated::<v1::RequestPrimitive, _>(bytes), Ok(request));
    }
    if let Some(response) = decode::response(bytes) {
        assert_eq!(generated::<v1::ResponsePrimitive, _>(bytes), Ok(response));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: banyan_testkit::form::size(200, 1_000), ..ProptestConfig::default() })]

    #[test]
    fn the_fast_path_produces_the_same_bytes(
        command in strategy::command(),
        request in strategy::request(),
        response in strategy::response(),
        record in strategy::record(),
    ) {
        let commands = (encode::command(&command), v1::Command::from(&command).encode_to_vec());
        let requests = (encode::request(&request), v1::RequestPrimitive::from(&request).encode_to_vec());
        let responses = (encode::response(&response), v1::ResponsePrimitive::from(&response).encode_to_vec());
        let records = (encode::record(&record), v1::Record::from(&record).encode_to_vec());
        for (direct, generated) in [commands, requests, responses, records] {
            if let Some(direct) = direct {
                prop_assert_eq!(&direct, &generated);
            }
            check(&generated.into());
        }
    }

    #[test]
    fn both_decoders_agree_on_corrupted_messages(
        response in strategy::response(),
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        cut: prop::sample::Index,
    ) {
        for original in [created(response).0, usual().1, usual().2] {
            let mut bytes = original.to_vec();
            for (at, byte) in &changes {
                let at = at.index(bytes.len());
                bytes[at] = *byte;
            }
            check(&bytes.clone().into());
            bytes.truncate(cut.index(bytes.len()));
            check(&bytes.into());
        }
    }
}

/// Returns an encoded response with a typical body, and that body.
fn created(response: ResponsePrimitive) -> (Bytes, Representation) {
    let content = Content {
        content_type: Some("text/plain".to_owned()),
        bytes: Bytes::from_static(b"21.5"),
        form: ContentForm::Text,
    };
    let mut body = Representation::new(ResourceType::ContentInstance);
    body.attributes = vec![
        ("id", Value::Text("ci-1".to_owned())),
        ("href", Value::Text("/m2m/containers/c/contentInstances/ci-1".to_owned())),
        ("creationTime", Value::Datetime(Timestamp(1_370_001_720_123))),
        ("contentTypes", Value::List(vec!["text/plain".to_owned()])),
        ("contentSize", Value::Long(4)),
        ("content", Value::Content(content)),
    ];
    let response = ResponsePrimitive { body: Body::Representation(body.clone()), ..response };
    (v1::ResponsePrimitive::from(response).encode_to_vec().into(), body)
}

/// Returns the encoded response, request and command of a typical create.
fn usual() -> (Bytes, Bytes, Bytes) {
    let response = ResponsePrimitive {
        resource_uri: Some("/m2m/containers/c/contentInstances/ci-1".to_owned()),
        etag: Some("1".to_owned()),
        last_modified: Some(Timestamp(1_370_001_720_123)),
        ..ResponsePrimitive::status(StatusCode::Created)
    };
    let (response, body) = created(response);
    let entity = Entity("/m2m/applications/meter".to_owned());
    let container = Path::parse("containers/c").expect("a path");
    let request = RequestPrimitive {
        body: Body::Representation(body.clone()),
        reached_at: Some("http://nscl.example:8080".to_owned()),
        ..RequestPrimitive::new(Method::Create, container.child("contentInstances"), entity.clone())
    };
    let command = Command {
        id: RequestId { session: 7, sequence: 300, acked_below: 298 },
        at: Timestamp(1_370_001_720_123),
        entity,
        operation: Operation::CreateInstance { container, id: None, representation: body, readings: None },
        hops: 0,
        trace: None,
    };
    let request = v1::RequestPrimitive::from(request).encode_to_vec().into();
    (response, request, v1::Command::from(command).encode_to_vec().into())
}

#[test]
fn a_create_needs_no_generated_types() {
    let (answer, request, command) = usual();
    let answer = (decode::response(&answer).and_then(|answer| encode::response(&answer)), answer);
    let request = (decode::request(&request).and_then(|request| encode::request(&request)), request);
    let command = (decode::command(&command).and_then(|command| encode::command(&command)), command);
    for (direct, generated) in [answer, request, command] {
        assert_eq!(direct, Some(generated));
    }
}

#[test]
fn a_read_by_an_edge_needs_no_generated_types() {
    let target = Path::parse("containers/c/contentInstances/latest").expect("a path");
    let mut request = RequestPrimitive::new(Method::Retrieve, target, Entity("/m2m".to_owned()));
    request.listing = banyan_model::primitive::Listing::First;
    let generated = Bytes::from(v1::RequestPrimitive::from(&request).encode_to_vec());
    assert_eq!(encode::request(&request), Some(generated.clone()));
    assert_eq!(decode::request(&generated), Some(request));
}
