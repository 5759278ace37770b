"""Replaces the values that a server may choose freely, such as IDs and times, so that two outcomes can be compared."""

import json
import re
from datetime import datetime

from standard import FLEX_CONTAINER, attributes_of

TIMESTAMP = re.compile(r"\d{8}T\d{6}(,\d{1,6})?")
# The standard allows any form of address in these attributes.
REFERENCES = {"acpi", "macp", "mid", "nl", "sur", "hael", "nu", "m2m:uri", "uri"}
# In these attributes, the request chooses between structured and unstructured addresses.
RESULTS = {"m2m:uril", "val"}
# The AE-IDs that the cases choose. A server has generated any other one.
CHOSEN_ID = re.compile(r"[CS]?(app|other|second|Admin)")

FLEX_CONTAINER_INSTANCE = 58
# The definitions of TS-0023 have dgt as a custom attribute.
STANDARD = {*attributes_of("flexContainer"), "org", "ch"} - {"dgt"}


def state_size(attributes):
    """Returns the size of a JSON object with the custom attributes of a flexContainer, each in the form that the client sends."""
    members = [f'"{name}":{json.dumps(value)}' for name, value in attributes.items() if name not in STANDARD and ":" not in name]
    return len("{" + ",".join(members) + "}")


def seconds_between(earlier, later):
    times = [datetime.fromisoformat(text) for text in (earlier, later)]
    return (times[1] - times[0]).total_seconds()


class Normalizer:
    def __init__(self, outcome, case):
        self.outcome = outcome
        self.has_generated_name = case.name.endswith("create rn null")
        self.has_deleted_member = case.name.startswith("reference mid ")

    def address(self, text, keeps_form):
        relative = text.removeprefix("/id-in/")
        if relative in self.outcome.addresses:
            address = self.outcome.addresses[relative]
            return f"<ri of {address}>" if keeps_form else address
        return self.text("", relative)

    def text(self, name, value):
        if name in ("ri", "pi"):
            return f"<ri of {self.outcome.addresses[value]}>" if value in self.outcome.addresses and name == "pi" else "<ri>"
        if name == "aei" and not CHOSEN_ID.fullmatch(value):
            return f"{value[0]}<generated>"
        # Each client numbers its own requests.
        if name == "rid" and re.fullmatch(r"r\d+", value):
            return "<request ID>"
        if name == "rn" and (self.has_generated_name or value.startswith("req")):
            return "<generated>"
        if name in REFERENCES or name in RESULTS:
            return self.address(value, name in RESULTS)
        if TIMESTAMP.fullmatch(value):
            value = re.sub(r",0*$|(,\d*?)0+$", lambda match: match[1] or "", value)
            if name in ("ct", "lt", "et", "ctm") and value not in self.outcome.placeholders:
                return "<time>"
        for actual, placeholder in self.outcome.placeholders.items():
            value = value.replace(actual, placeholder)
        return value

    def value(self, value, name=""):
        if isinstance(value, str):
            return self.text(name, value)
        if isinstance(value, dict):
            if "rsc" in value:
                # Of a response primitive inside the content, only the status and a successful result are compared.
                value = {"rsc": value["rsc"], "rs": value.get("rs"), "request": value.get("request"), "pc": value.get("pc") if (value["rsc"] or 0) < 4000 else None}
                value = {key: item for key, item in value.items() if item}
            if value.get("ty") in (FLEX_CONTAINER, FLEX_CONTAINER_INSTANCE) and value.get("cs") == state_size(value):
                value = value | {"cs": "<size-of-state>"}
            # The cases send 5,000 ms as a relative time.
            if "ct" in value and TIMESTAMP.fullmatch(str(value.get("dgt"))) and 3 < seconds_between(value["ct"], value["dgt"]) < 5.1:
                value = value | {"dgt": "<5-s-after-ct>"}
            if name == "m2m:rce":
                # The element's name becomes a value, so that the attributes are compared even if the name differs.
                element = next(key for key in value if key != "uri")
                value = {"uri": value.get("uri"), "element": element, element.split(":")[-1]: value[element]}
            return {key: self.value(item, key) for key, item in value.items()}
        if not isinstance(value, list) or name == "con":
            return value
        items = [self.value(item, name) for item in value]
        # The standard does not order discovery results, child resources or the responses of group members.
        if name == "m2m:uril":
            return sorted(items)
        if name in ("ch", "rrf"):
            return sorted(f"{item.get('nm')} {item.get('typ')} {item.get('val')}" for item in items)
        if name == "m2m:rsp":
            # ACME removes a deleted member from its groups, whereas Banyan reports that it is missing.
            items = [item for item in items if not (self.has_deleted_member and item["rsc"] == 4004)]
            return sorted(items, key=lambda item: (item["rsc"], [(each.get("pi"), each.get("rn")) for each in item.get("pc", {}).values()]))
        if items and all(isinstance(item, dict) and "rn" in item for item in items):
            return {item["rn"]: item for item in items}
        return items

    def notifications(self):
        """Returns the notifications by target, because only those to the same target are ordered."""
        result = {}
        for notification in self.outcome.notifications:
            category = {"X-M2M-EC": notification["ec"]} if notification["ec"] else {}
            result.setdefault(notification["target"], []).append(self.value(notification["body"]) | category)
        return result
