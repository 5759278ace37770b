//! The position of a device, usually from the PIDF-LO document (RFC 5491) in its parameters below `DeviceInfo.Location.`.

use crate::document::Element;

/// A position in WGS 84.
#[derive(Clone, PartialEq, Debug)]
pub struct Position {
    /// Degrees north.
    pub latitude: f64,
    /// Degrees east.
    pub longitude: f64,
    /// Radius in meters, if the device reports one.
    pub accuracy: Option<f64>,
    /// The time at which the device determined the position, as the device formats it.
    pub time: String,
}

impl Position {
    /// Reads a document; `None` if it has no point.
    pub(crate) fn read(document: &str, time: &str) -> Option<Position> {
        let root = Element::read(document).ok()?;
        let place = find(&root, "pos")?;
        let mut degrees = place.text.split_whitespace().map(str::parse::<f64>);
        let latitude = degrees.next()?.ok()?;
        let longitude = degrees.next()?.ok()?;
        let accuracy = find(&root, "radius").and_then(|radius| radius.text.parse().ok());
        Position::new(latitude, longitude, accuracy, time)
    }

    /// Returns a position; `None` if the coordinates are out of range.
    pub fn new(latitude: f64, longitude: f64, accuracy: Option<f64>, time: &str) -> Option<Position> {
        let is_place = (-90.0..=90.0).contains(&latitude) && (-180.0..=180.0).contains(&longitude);
        is_place.then(|| Position { latitude, longitude, accuracy, time: time.to_owned() })
    }
}

fn find<'a>(element: &'a Element, name: &str) -> Option<&'a Element> {
    if element.name == name {
        Some(element)
    } else {
        element.children.iter().find_map(|child| find(child, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_circle_and_a_point_are_positions() {
        // Adapted from RFC 5491, section 5.2.
        let with = |shape: &str| {
            format!(
                "<presence xmlns=\"urn:ietf:params:xml:ns:pidf\" xmlns:gp=\"urn:ietf:params:xml:ns:pidf:geopriv10\"><tuple><status>\
                 <gp:geopriv><gp:location-info>{shape}</gp:location-info></gp:geopriv></status></tuple></presence>"
            )
        };
        let position = Position {
            latitude: 42.5463,
            longitude: -73.2512,
            accuracy: Some(850.24),
            time: "2026-12-22T10:00:00Z".to_owned(),
        };
        let circle = "<gs:Circle><gml:pos>42.5463 -73.2512</gml:pos><gs:radius uom=\"urn:ogc:def:uom:EPSG::9001\">850.24</gs:radius></gs:Circle>";
        assert_eq!(Position::read(&with(circle), &position.time), Some(position.clone()));
        let point = Position::read(
            &with("<gml:Point><gml:pos>42.5463 -73.2512</gml:pos></gml:Point>"),
            &position.time,
        );
        assert_eq!(point, Some(Position { accuracy: None, ..position }));
        for wrong in ["", "<a/>", "<pos>1</pos>", "<pos>91 0</pos>", "<pos>north south</pos>"] {
            assert_eq!(Position::read(wrong, ""), None, "{wrong}");
        }
    }
}
