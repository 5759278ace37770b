//! The topics of Sparkplug B: `spBv1.0/<group>/<message type>/<node>[/<device>]`.

const NAMESPACE: &str = "spBv1.0/";

/// The topic of a message from or to an edge node or a device. The STATE topics of host applications are not included.
pub(super) struct SparkplugTopic<'a> {
    pub(super) kind: MessageKind,
    /// The topic up to and including the `N` or `D` of the message type.
    head: &'a str,
    /// The node, and the device if there is one.
    source: &'a str,
}

/// The message type, without the distinction between nodes and devices.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MessageKind {
    Birth,
    Data,
    DeathOrCommand,
}

impl<'a> SparkplugTopic<'a> {
    /// Parses a topic, which may start with `<application>/` or `$apps/<application>/`.
    pub(super) fn parse(topic: &'a str) -> Option<SparkplugTopic<'a>> {
        let relative = match topic.strip_prefix("$apps/") {
            Some(relative) => relative,
            None if topic.starts_with(['$', '/']) => return None,
            None => topic,
        };
        Self::parse_suffix(topic, relative).or_else(|| Self::parse_suffix(topic, relative.split_once('/')?.1))
    }

    /// Parses a topic whose namespace is at the start of `suffix`.
    fn parse_suffix(topic: &'a str, suffix: &'a str) -> Option<SparkplugTopic<'a>> {
        let (group, rest) = suffix.strip_prefix(NAMESPACE)?.split_once('/')?;
        let (message_type, source) = rest.split_once('/')?;
        let (kind, levels) = match message_type {
            "NBIRTH" => (MessageKind::Birth, 1),
            "DBIRTH" => (MessageKind::Birth, 2),
            "NDATA" => (MessageKind::Data, 1),
            "DDATA" => (MessageKind::Data, 2),
            "NDEATH" | "NCMD" => (MessageKind::DeathOrCommand, 1),
            "DDEATH" | "DCMD" => (MessageKind::DeathOrCommand, 2),
            _ => return None,
        };
        let is_valid = !matches!(group, "" | "STATE")
            && source.split('/').count() == levels
            && !source.split('/').any(str::is_empty);
        is_valid.then(|| SparkplugTopic { kind, head: &topic[..=topic.len() - rest.len()], source })
    }

    /// Returns the topic of the birth messages of the same node or device.
    pub(super) fn birth_topic(&self) -> String {
        [self.head, "BIRTH/", self.source].concat()
    }

    /// Returns the topic of the data messages of the same node or device.
    pub(super) fn data_topic(&self) -> String {
        [self.head, "DATA/", self.source].concat()
    }
}
