//! WBXML 1.2 with the SyncML 1.2 code pages: tags without attributes, text and opaque data.

use super::element::Element;

/// Tags of code page 0, SyncML, from 0x05.
const SYNCML: [&str; 56] = [
    "Add",
    "Alert",
    "Archive",
    "Atomic",
    "Chal",
    "Cmd",
    "CmdID",
    "CmdRef",
    "Copy",
    "Cred",
    "Data",
    "Delete",
    "Exec",
    "Final",
    "Get",
    "Item",
    "Lang",
    "LocName",
    "LocURI",
    "Map",
    "MapItem",
    "Meta",
    "MsgID",
    "MsgRef",
    "NoResp",
    "NoResults",
    "Put",
    "Replace",
    "RespURI",
    "Results",
    "Search",
    "Sequence",
    "SessionID",
    "SftDel",
    "Source",
    "SourceRef",
    "Status",
    "Sync",
    "SyncBody",
    "SyncHdr",
    "SyncML",
    "Target",
    "TargetRef",
    "",
    "VerDTD",
    "VerProto",
    "NumberOfChanges",
    "MoreData",
    "Field",
    "Filter",
    "Record",
    "FilterType",
    "SourceParent",
    "TargetParent",
    "Move",
    "Correlator",
];
/// Tags of code page 1, MetInf, from 0x05.
const METINF: [&str; 18] = [
    "Anchor",
    "EMI",
    "Format",
    "FreeID",
    "FreeMem",
    "Last",
    "Mark",
    "MaxMsgSize",
    "Mem",
    "MetInf",
    "Next",
    "NextNonce",
    "SharedMem",
    "Size",
    "Type",
    "Version",
    "MaxObjSize",
    "FieldLevel",
];
const FIRST_TAG: u8 = 0x05;

/// Version 1.2, public identifier 0x1201 in two bytes, UTF-8, no string table.
const PREAMBLE: [u8; 5] = [0x02, 0xa4, 0x01, 0x6a, 0x00];
const SWITCH_PAGE: u8 = 0x00;
const END: u8 = 0x01;
const ENTITY: u8 = 0x02;
const INLINE_STRING: u8 = 0x03;
const TABLE_STRING: u8 = 0x83;
const OPAQUE: u8 = 0xc3;
const HAS_CONTENT: u8 = 0x40;
const HAS_ATTRIBUTES: u8 = 0x80;
const TAG: u8 = 0x3f;

const DEPTH_MAX: usize = 64;
const ELEMENTS_MAX: usize = 10_000;
/// Maximum total text in a message, in bytes. A message can reference one entry of its string table many times.
const CONTENT_MAX: usize = 1 << 20;

/// Returns true for an element of MetInf, which has a namespace and a code page of its own.
pub(super) fn is_meta(name: &str) -> bool {
    METINF.contains(&name)
}

/// Returns a message in WBXML.
pub(super) fn write(element: &Element) -> Vec<u8> {
    let mut bytes = PREAMBLE.to_vec();
    write_element(element, &mut 0, &mut bytes);
    bytes
}

fn write_element(element: &Element, page: &mut u8, bytes: &mut Vec<u8>) {
    let position = |tags: &[&str]| tags.iter().position(|tag| *tag == element.name);
    let (new_page, index) = match position(&METINF) {
        Some(index) => (1, index),
        None => (0, position(&SYNCML).expect("the server writes only SyncML elements")),
    };
    if *page != new_page {
        *page = new_page;
        bytes.extend([SWITCH_PAGE, new_page]);
    }
    let tag = FIRST_TAG + index as u8;
    if element.content.is_empty() && element.children.is_empty() {
        bytes.push(tag);
        return;
    }
    bytes.push(tag | HAS_CONTENT);
    if element.content.contains(&0) {
        bytes.push(OPAQUE);
        write_number(element.content.len() as u32, bytes);
        bytes.extend(&element.content);
    } else if !element.content.is_empty() {
        bytes.push(INLINE_STRING);
        bytes.extend(&element.content);
        bytes.push(0);
    }
    element.children.iter().for_each(|child| write_element(child, page, bytes));
    bytes.push(END);
}

/// Writes seven bits per byte, most significant first. All bytes except the last have their high bit set.
fn write_number(number: u32, bytes: &mut Vec<u8>) {
    let groups = (1..5).rev().filter(|group| number >> (7 * group) != 0);
    bytes.extend(groups.map(|group| (number >> (7 * group)) as u8 | 0x80));
    bytes.push(number as u8 & 0x7f);
}

/// Parses a message. The error describes the problem.
pub(super) fn read(bytes: &[u8]) -> Result<Element, &'static str> {
    let mut reader = Reader { rest: bytes, table: &[] };
    if reader.octet()? > 0x03 {
        return Err("unsupported version; expected 1.0 to 1.3");
    }
    // A public identifier of 0 is followed by its offset in the string table.
    if reader.number()? == 0 {
        reader.number()?;
    }
    reader.number()?;
    let length = reader.number()?;
    reader.table = reader.take(length)?;

    let mut open: Vec<Element> = Vec::new();
    let mut page = 0;
    let mut elements = 0;
    let mut content = 0;
    loop {
        let token = reader.octet()?;
        let is_complete = match token {
            SWITCH_PAGE => {
                page = reader.octet()?;
                false
            }
            END => true,
            ENTITY | INLINE_STRING | TABLE_STRING | OPAQUE => {
                let text = reader.text(token)?;
                content += text.len();
                if content > CONTENT_MAX {
                    return Err("too much text");
                }
                open.last_mut().ok_or("text outside the root element")?.content.extend(text);
                false
            }
            _ if token & HAS_ATTRIBUTES != 0 || token & TAG < FIRST_TAG => return Err("unexpected token"),
            _ => {
                elements += 1;
                if elements > ELEMENTS_MAX || open.len() >= DEPTH_MAX {
                    return Err("too many elements");
                }
                let index = usize::from((token & TAG) - FIRST_TAG);
                // Other code pages describe the device's tree, which the server never requests, so their elements get
                // no name.
                let name = match page {
                    0 => SYNCML.get(index),
                    1 => METINF.get(index),
                    _ => None,
                };
                open.push(Element::leaf(name.unwrap_or(&""), ""));
                token & HAS_CONTENT == 0
            }
        };
        if is_complete {
            let element = open.pop().ok_or("END token without an open element")?;
            match open.last_mut() {
                Some(parent) => parent.children.push(element),
                None => return Ok(element),
            }
        }
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    table: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        let (bytes, rest) = self.rest.split_at_checked(length).ok_or("unexpected end of the message")?;
        self.rest = rest;
        Ok(bytes)
    }

    fn octet(&mut self) -> Result<u8, &'static str> {
        self.take(1).map(|bytes| bytes[0])
    }

    /// Reads what `write_number` writes.
    fn number(&mut self) -> Result<usize, &'static str> {
        let mut number = 0;
        for _ in 0..5 {
            let byte = self.octet()?;
            number = number << 7 | usize::from(byte & 0x7f);
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err("integer longer than 5 bytes")
    }

    /// Reads the data that follows a text token.
    fn text(&mut self, token: u8) -> Result<Vec<u8>, &'static str> {
        let until_zero = |bytes: &'a [u8]| bytes.split(|octet| *octet == 0).next().unwrap_or_default();
        let text = match token {
            INLINE_STRING => {
                let text = until_zero(self.rest);
                self.take(text.len() + 1)?;
                text
            }
            TABLE_STRING => {
                let offset = self.number()?;
                let rest = self.table.get(offset..).filter(|rest| !rest.is_empty());
                until_zero(rest.ok_or("string offset outside the string table")?)
            }
            OPAQUE => {
                let length = self.number()?;
                self.take(length)?
            }
            _ => {
                let character = u32::try_from(self.number()?).ok().and_then(char::from_u32);
                return Ok(character.unwrap_or(' ').to_string().into_bytes());
            }
        };
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tags of SyncML Representation Protocol 1.2 and SyncML Meta Information 1.2, by their numbers.
    const STANDARD: [&str; 2] = [
        "05 Add 06 Alert 07 Archive 08 Atomic 09 Chal 0a Cmd 0b CmdID 0c CmdRef 0d Copy 0e Cred 0f Data 10 Delete 11 Exec \
         12 Final 13 Get 14 Item 15 Lang 16 LocName 17 LocURI 18 Map 19 MapItem 1a Meta 1b MsgID 1c MsgRef 1d NoResp \
         1e NoResults 1f Put 20 Replace 21 RespURI 22 Results 23 Search 24 Sequence 25 SessionID 26 SftDel 27 Source \
         28 SourceRef 29 Status 2a Sync 2b SyncBody 2c SyncHdr 2d SyncML 2e Target 2f TargetRef 31 VerDTD 32 VerProto \
         33 NumberOfChanges 34 MoreData 35 Field 36 Filter 37 Record 38 FilterType 39 SourceParent 3a TargetParent 3b Move \
         3c Correlator",
        "05 Anchor 06 EMI 07 Format 08 FreeID 09 FreeMem 0a Last 0b Mark 0c MaxMsgSize 0d Mem 0e MetInf 0f Next 10 NextNonce \
         11 SharedMem 12 Size 13 Type 14 Version 15 MaxObjSize 16 FieldLevel",
    ];

    #[test]
    fn tags_have_the_names_of_the_standard() {
        for (tags, standard) in [&SYNCML[..], &METINF].into_iter().zip(STANDARD) {
            let numbered = tags.iter().zip(FIRST_TAG..).filter(|(tag, _)| !tag.is_empty());
            let numbered: Vec<String> = numbered.map(|(tag, number)| format!("{number:02x} {tag}")).collect();
            assert_eq!(numbered.join(" "), standard);
        }
    }

    #[test]
    fn a_message_is_read_with_a_string_table_an_entity_and_opaque_data() {
        let bytes = [
            &[0x02, 0x00, 0x00, 0x6a, 0x03][..],
            b"ab\0",
            &[0x6d, 0x6c, 0x5b, 0x83, 0x01, 0x02, 0x21, 0x01, 0x00, 0x01, 0x53, 0x03],
            b"chr\0",
            &[0x01, 0x00, 0x00, 0x4f, 0xc3, 0x02, 0x00, 0xff, 0x01, 0x12, 0x01, 0x01],
        ]
        .concat();
        let header = Element::branch(
            "SyncHdr",
            [
                Element::leaf("MsgID", "b!"),
                Element::leaf("Type", "chr"),
                Element::leaf("Data", [0x00, 0xff]),
                Element::leaf("Final", ""),
            ],
        );
        let message = Element::branch("SyncML", [header]);
        assert_eq!(read(&bytes), Ok(message.clone()));
        assert_eq!(read(&write(&message)), Ok(message));
    }

    #[test]
    fn a_malformed_or_oversized_message_is_rejected() {
        let preamble = [0x02, 0xa4, 0x01, 0x6a];
        let endless =
            [&[0x02, 0x01, 0x6a, 0x7f][..], &[b'a'; 127], &[0x6d], &[0x83, 0x00].repeat(10_000)].concat();
        let cases: [(&str, &[u8]); 8] = [
            ("string outside the table", &[0x00, 0x6d, 0x83, 0x00, 0x01]),
            ("table longer than the message", &[0x7f, 0x6d, 0x01]),
            ("opaque data longer than the message", &[0x00, 0x6d, 0xc3, 0x8f, 0xff, 0xff, 0xff, 0x7f, 0x01]),
            ("number of six bytes", &[0x80, 0x80, 0x80, 0x80, 0x80, 0x00]),
            ("attributes", &[0x00, 0xed, 0x01, 0x01]),
            ("text before the first element", &[0x00, 0x03, b'a', 0x00]),
            ("depth", &[&[0x00][..], &[0x6d; 70], &[0x01; 70]].concat()),
            ("elements", &[&[0x00, 0x6d][..], &[0x12; 10_001], &[0x01]].concat()),
        ];
        for (wrong, body) in cases {
            assert!(read(&[&preamble[..], body].concat()).is_err(), "{wrong}");
        }
        assert_eq!(read(&endless), Err("too much text"));
    }

    #[test]
    fn a_number_has_seven_bits_per_byte() {
        for number in [0, 0x7f, 0x80, 0x1201, 0x4000, u32::MAX] {
            let mut bytes = Vec::new();
            write_number(number, &mut bytes);
            assert_eq!(Reader { rest: &bytes, table: &[] }.number(), Ok(number as usize), "{bytes:02x?}");
        }
        let mut identifier = Vec::new();
        write_number(0x1201, &mut identifier);
        assert_eq!(identifier, PREAMBLE[1..3]);
    }
}
