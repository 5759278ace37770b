//! Golden and damaged messages, and the tools of libwbxml.

use super::{NOW, account, commands};
use crate::dm::{Account, ReadError, Request, Scheme, Session, element::Element, wbxml};
use crate::login::Nonces;
use std::process::Command;

const GOLDEN: [(&str, &[u8]); 2] = [
    ("application/vnd.syncml.dm+xml", include_bytes!("../golden/request.xml")),
    // Generated from the XML file with xml2wbxml.
    ("application/vnd.syncml.dm+wbxml; charset=UTF-8", include_bytes!("../golden/request.wbxml")),
];

#[test]
fn a_message_is_the_same_in_both_encodings() {
    let [xml, wbxml] = GOLDEN.map(|(media_type, octets)| Request::read(media_type, None, octets).unwrap());
    assert_eq!((xml.device(), xml.session()), ("IMEI:493005100592800".to_owned(), "1".to_owned()));
    assert_eq!((xml.header, xml.body), (wbxml.header, wbxml.body));
}

#[test]
fn invalid_messages_are_rejected() {
    let read =
        |media_type, text: &str| Request::read(media_type, None, text.as_bytes()).map(|_| ()).unwrap_err();
    let xml = GOLDEN[0].0;
    assert_eq!(read("text/xml", "<SyncML/>"), ReadError::MediaType);
    assert_eq!(read(xml, &" ".repeat(300_000)), ReadError::TooLarge);
    for other in ["<SyncML/>", "<html><SyncHdr/><SyncBody/></html>"] {
        assert_eq!(read(xml, other), ReadError::Message);
    }
    let golden = String::from_utf8(GOLDEN[0].1.to_owned()).unwrap();
    assert_eq!(read(xml, &golden.replace("DM/1.2", "1.2")), ReadError::Message, "data synchronisation");
    assert!(Request::read(xml, None, golden.replace("DM/1.2", "DM/1.3").as_bytes()).is_ok());
    assert!(matches!(read(xml, "no XML"), ReadError::Document(_)));
    assert!(matches!(read(GOLDEN[1].0, &golden), ReadError::Wbxml(_)));
}

#[test]
fn a_damaged_message_does_not_panic() {
    let nonces = Nonces::new(b"key");
    let take = |media_type, octets: &[u8]| {
        let Ok(request) = Request::read(media_type, None, octets) else { return };
        let account = Account { weakest: Scheme::Basic, ..account() };
        let (mut session, _) = Session::begin(account, request, &nonces, NOW);
        session.reply(commands("Get ./DevInfo/Man"));
    };
    for (media_type, golden) in GOLDEN {
        for end in 0..golden.len() {
            take(media_type, &golden[..end]);
            for flip in [0x01, 0x80] {
                let mut octets = golden.to_owned();
                octets[end] ^= flip;
                take(media_type, &octets);
            }
        }
    }
}

/// Runs a libwbxml tool on a file and returns its output.
fn convert(tool: &str, options: &[&str], input: &[u8]) -> Vec<u8> {
    let directory = std::env::temp_dir().join(format!("banyan-{tool}-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let from = directory.join("in");
    let to = directory.join("out");
    std::fs::write(&from, input).unwrap();
    let output = Command::new(tool).args(options).arg("-o").arg(&to).arg(&from).output();
    let output = output.unwrap_or_else(|error| panic!("{tool}: {error}; apt-get install libwbxml2-utils"));
    let converted = std::fs::read(&to).unwrap_or_else(|_| panic!("{tool}: {output:?}"));
    std::fs::remove_dir_all(&directory).unwrap();
    converted
}

#[test]
#[ignore = "gate"]
fn libwbxml_reads_and_writes_the_same_messages() {
    if !banyan_testkit::skip::has_program("xml2wbxml", "libwbxml2-utils") {
        return;
    }
    for xml in [include_str!("../golden/request.xml"), include_str!("../golden/reply.xml")] {
        let message = Element::read_xml(xml).unwrap();
        let theirs = convert("xml2wbxml", &["-n", "-v", "1.2"], xml.as_bytes());
        assert_eq!(wbxml::read(&theirs).unwrap(), message);
        let text = String::from_utf8(convert("wbxml2xml", &["-m", "0"], &wbxml::write(&message))).unwrap();
        // The tool adds a DOCTYPE, which the parser rejects.
        let root = text.find("<SyncML").unwrap();
        assert_eq!(Element::read_xml(&text[root..]).unwrap(), message);
    }
}
