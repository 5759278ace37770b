//! Matches the labels of containers against a pattern such as `+/energy`.

/// Matches a label as MQTT matches a topic.
pub fn matches_label(pattern: &str, label: &str) -> bool {
    let mut names = label.split('/');
    for level in pattern.split('/') {
        if level == "#" {
            return true;
        }
        if names.next().is_none_or(|name| level != "+" && level != name) {
            return false;
        }
    }
    names.next().is_none()
}
