//! The texts by which processes of different releases recognize each other's responses.

use banyan_model::{
    Refusal, StatusCode,
    internal::{Reason, relay_response, relayed_status},
};

#[test]
fn every_reason_is_built_and_recognized_with_its_released_text() {
    let golden = include_str!("../golden/reasons.txt");
    let lines: Vec<&str> = golden.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), Reason::ALL.len());
    for (reason, line) in Reason::ALL.into_iter().zip(lines) {
        let (fixed, detail) = line.rsplit_once('|').unwrap();
        let Refusal { status, info, .. } =
            if detail.is_empty() { reason.rejection() } else { reason.with(detail) };
        assert_eq!(format!("{reason:?}|{status:?}|{info}"), format!("{fixed}{detail}"));
        assert_eq!(Reason::of(status, &info), Some(reason));
        assert_eq!(reason.detail(&info), Some(detail));
    }
}

#[test]
fn the_size_limit_of_release_0_3_is_recognized() {
    let reason = Reason::of(StatusCode::BadRequest, "content: 8 octets, this SCL allows 4");
    assert_eq!(reason, Some(Reason::ContentAboveLimit));
}

#[test]
fn a_similar_rejection_has_no_reason() {
    for (status, info) in [
        (StatusCode::Conflict, "members: a is already a member"),
        (StatusCode::BadRequest, "contentType: must not contain control characters"),
        (StatusCode::BadRequest, "arrivedUntil: must not be before arrivedSince"),
        (StatusCode::BadRequest, "readings: dry run failed"),
        (StatusCode::PermissionDenied, "Authorization: missing"),
    ] {
        assert_eq!(Reason::of(status, info), None, "{info}");
    }
}

#[test]
fn a_relayed_status_is_the_text_of_a_successful_response() {
    let response = relay_response(404);
    assert_eq!((response.status, response.info.as_str()), (StatusCode::Ok, "404"));
    assert_eq!(relayed_status(&response), Some(404));
    assert_eq!(relayed_status(&Refusal::new(StatusCode::NotFound, "404").into()), None);
}
