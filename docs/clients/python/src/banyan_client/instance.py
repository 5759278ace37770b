"""contentInstances, and how Python values are stored in them."""

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass
from datetime import datetime
from typing import Any


@dataclass(frozen=True)
class Instance:
    """A stored value. `value` is the decoded object for JSON, a str for other text, and bytes for anything else."""

    path: str
    created: datetime
    content_type: str
    value: Any


def encode(value: Any, content_type: str) -> dict[str, str]:
    """Returns the `content` of a contentInstance: bytes and text unchanged, any other value as JSON."""
    if isinstance(value, (bytes, bytearray)):
        return {"contentType": content_type or "application/octet-stream", "binaryContent": b64encode(value).decode()}
    if isinstance(value, str):
        return {"contentType": content_type or "text/plain", "textContent": value}
    return {"contentType": content_type or "application/json", "textContent": json.dumps(value, allow_nan=False)}


def decode(instance: dict[str, Any]) -> Instance:
    """Decodes a contentInstance from its JSON representation."""
    # Python 3.10 cannot parse the suffix Z.
    created = datetime.fromisoformat(instance["creationTime"].replace("Z", "+00:00"))
    content = instance.get("content")
    if content is None:
        return Instance(instance["href"], created, "", None)
    data = content["textContent"].encode() if "textContent" in content else b64decode(content["binaryContent"])
    return Instance(instance["href"], created, content["contentType"], decode_data(data, content["contentType"]))


def decode_data(data: bytes, content_type: str) -> Any:
    media_type = content_type.partition(";")[0].strip().lower()
    try:
        if media_type == "application/json" or media_type.endswith("+json"):
            return json.loads(data)
        return data.decode() if media_type.startswith("text/") else data
    except ValueError:
        # The content does not match its declared media type.
        return data
