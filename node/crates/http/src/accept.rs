//! Accept header (RFC 9110 12.5.1), which determines the response format. Parses ranges and qualities leniently,
//! including the `*` and `q=.2` that real clients send.

use banyan_codec::Format;
use http::{HeaderMap, header};

/// Media ranges that the client accepts. Malformed ranges accept nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Accept {
    /// `None` accepts everything.
    ranges: Option<Vec<Range>>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Range {
    /// `type/subtype`, `type/*` or `*/*`.
    name: String,
    /// In thousandths.
    quality: u16,
}

/// Preference for a media type; the greater one wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    /// In thousandths.
    quality: u16,
    /// True if a range names the type; false if a wildcard matches.
    is_named: bool,
}

impl Accept {
    pub(super) fn read(headers: &HeaderMap) -> Accept {
        let values = headers.get_all(header::ACCEPT);
        let texts = || values.iter().filter_map(|value| value.to_str().ok());
        if texts().all(|text| text.trim().is_empty()) {
            return Accept { ranges: None };
        }
        let parts = texts().flat_map(|text| text.split(','));
        Accept { ranges: Some(parts.filter_map(Range::read).collect()) }
    }

    /// Returns the response format: the format with the higher quality, else the explicitly named one, else
    /// `preferred`. `None` if neither XML nor JSON is acceptable.
    pub(super) fn choose(&self, preferred: Format) -> Option<Format> {
        let other = match preferred {
            Format::Xml => Format::Json,
            Format::Json => Format::Xml,
        };
        let first = self.format_match(preferred);
        let second = self.format_match(other);
        match first.max(second) {
            Match { quality: 0, .. } => None,
            best if best == first => Some(preferred),
            _ => Some(other),
        }
    }

    /// Returns the index of the most preferred media type; the first wins a tie. `None` if none is acceptable.
    pub(super) fn choose_type(&self, media_types: &[&str]) -> Option<usize> {
        let matches = media_types.iter().map(|media_type| self.best(media_type));
        let (at, best) = matches.enumerate().rev().max_by_key(|(_, one)| *one)?;
        (best.quality > 0).then_some(at)
    }

    /// True if content of this media type is acceptable.
    pub(super) fn allows(&self, media_type: &str) -> bool {
        self.best(media_type).quality > 0
    }

    fn format_match(&self, format: Format) -> Match {
        match format {
            // Old clients name text/xml; a wildcard that covers it expresses no preference for XML.
            Format::Xml => match self.best("text/xml") {
                named if named.is_named => named.max(self.best("application/xml")),
                _ => self.best("application/xml"),
            },
            Format::Json => self.best("application/json"),
        }
    }

    /// Returns the preference given by the most specific range that matches.
    fn best(&self, media_type: &str) -> Match {
        let Some(ranges) = &self.ranges else { return Match { quality: 1000, is_named: false } };
        let essence = media_type.split(';').next().unwrap_or_default().trim();
        let specificity = |range: &Range| match range.name.strip_suffix("/*") {
            Some("*") => Some(0),
            Some(main) => essence.split('/').next()?.eq_ignore_ascii_case(main).then_some(1),
            None => essence.eq_ignore_ascii_case(&range.name).then_some(2),
        };
        let matching = ranges.iter().filter_map(|range| Some((specificity(range)?, range.quality)));
        let (specificity, quality) = matching.max().unwrap_or((0, 0));
        Match { quality, is_named: specificity == 2 }
    }
}

impl Range {
    fn read(text: &str) -> Option<Range> {
        let mut parts = text.split(';').map(str::trim);
        let (main, sub) = match parts.next()? {
            // Java sends this up to release 18.
            "*" => ("*", "*"),
            range => range.split_once('/')?,
        };
        let qualities = parts.filter_map(|parameter| parameter.split_once('='));
        let mut qualities = qualities.filter(|(name, _)| name.trim().eq_ignore_ascii_case("q"));
        let quality = qualities.next().map_or(1000, |(_, value)| thousandths(value.trim()));
        Some(Range { name: [main.trim(), "/", sub.trim()].concat(), quality })
    }
}

/// `0.875` -> 875, `.2` -> 200. An invalid quality counts as 1000 and does not exclude the type.
fn thousandths(text: &str) -> u16 {
    let quality = text.parse::<f64>().ok().filter(|quality| (0.0..=1.0).contains(quality));
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "0 to 1000")]
    quality.map_or(1000, |quality| (quality * 1000.0).ceil() as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accept(header: &str) -> Accept {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, header.parse().unwrap());
        Accept::read(&headers)
    }

    #[test]
    fn the_best_quality_wins_and_the_body_format_breaks_ties() {
        let table = [
            ("", Some(Format::Xml), Some(Format::Json)),
            ("*/*", Some(Format::Xml), Some(Format::Json)),
            ("application/*", Some(Format::Xml), Some(Format::Json)),
            ("application/xml", Some(Format::Xml), Some(Format::Xml)),
            ("text/xml", Some(Format::Xml), Some(Format::Xml)),
            ("APPLICATION/JSON", Some(Format::Json), Some(Format::Json)),
            ("application/xml;q=0.5, application/json", Some(Format::Json), Some(Format::Json)),
            ("application/xml; q=0.8, application/json; q=0.799", Some(Format::Xml), Some(Format::Xml)),
            ("application/json;charset=utf-8", Some(Format::Json), Some(Format::Json)),
            ("*/*;q=0.1, application/json;q=0", Some(Format::Xml), Some(Format::Xml)),
            (
                "application/*;q=0.2, */*;q=0.9, application/json;q=0.3",
                Some(Format::Json),
                Some(Format::Json),
            ),
            (
                "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
                Some(Format::Xml),
                Some(Format::Xml),
            ),
            ("image/png", None, None),
            ("application/xml;q=0, application/json;q=0.0", None, None),
            ("application/xml;q=2", Some(Format::Xml), Some(Format::Xml)),
            ("application/xml;q=high", Some(Format::Xml), Some(Format::Xml)),
            ("application/xml;q=0.0001, application/json;q=0", Some(Format::Xml), Some(Format::Xml)),
            // Java's URLConnection up to release 18, and axios.
            ("text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", Some(Format::Xml), Some(Format::Json)),
            ("application/json, text/plain, */*", Some(Format::Json), Some(Format::Json)),
            ("text/xml, */*", Some(Format::Xml), Some(Format::Xml)),
            ("rubbish", None, None),
        ];
        for (header, with_xml, with_json) in table {
            let accept = accept(header);
            assert_eq!(
                (accept.choose(Format::Xml), accept.choose(Format::Json)),
                (with_xml, with_json),
                "{header}"
            );
        }
    }

    #[test]
    fn several_accept_headers_are_one_list() {
        let mut headers = HeaderMap::new();
        headers.append(header::ACCEPT, "image/png".parse().unwrap());
        headers.append(header::ACCEPT, "application/json".parse().unwrap());
        let accept = Accept::read(&headers);
        assert_eq!(accept.choose(Format::Xml), Some(Format::Json));
        assert!(accept.allows("image/png"));
        assert!(!accept.allows("text/plain; charset=utf-8"));
    }
}
