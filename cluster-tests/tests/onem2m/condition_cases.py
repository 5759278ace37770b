"""Generates a discovery with a condition on each attribute that has a simple value, or a list of them.

ACME rejects most attributes in a query, so each case states its own result.
"""

import json
from urllib.parse import quote

from case import Case
from fixtures import address_of, lineage, on, with_references
from standard import FLEX_CONTAINER
from values import valid_value

# Other cases filter by rn, et and cr. For the rest, a CREATE needs more than a valid value.
EXCLUDED = ("rn", "et", "cr", "at", "aa", "mdd", "psn")


def condition_cases(kinds):
    for kind in kinds.values():
        if kind.number == FLEX_CONTAINER and not kind.is_example:
            continue
        for name, attribute in kind.attributes.items():
            if attribute.create not in ("M", "O") or name in EXCLUDED:
                continue
            value = kind.selector.get(name, valid_value(attribute))
            # json.dumps escapes this text in the body, as many libraries do.
            value = 'K\u00fcche "1"' if value == "text" else value
            item = value[0] if isinstance(value, list) else value
            if isinstance(item, dict):
                continue
            history = {"fcied": True} if kind.number == FLEX_CONTAINER and name in ("mni", "mbs", "mia") else {}
            *setup, created = lineage(kind, kinds, **{name: value}, **history)
            created = created.but(release=max(kind.release, attribute.release))
            text = item if isinstance(item, str) else json.dumps(item)
            for label, sent, found in (("match", text if text.startswith("<") else quote(text), [address_of(created)]), ("mismatch", "77", [])):
                step = on(created, "retrieve", to=created.to, query=f"fu=1&ty={kind.number}&rn=subject&{name}={sent}")
                yield Case(f"condition {kind.name} {name} {label}", with_references([*setup, created]), [step], runs_on_acme=False, expected_content={"m2m:uril": found})
