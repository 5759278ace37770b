"""Matches differences against the entries of differences.csv."""

import csv
import re
from pathlib import Path

PATTERN_COLUMNS = ("case", "aspect", "acme", "banyan")


def compiled(pattern):
    """In a pattern, `*` matches any characters except a space, `**` any characters, `#` a number, and `(a|b)` either alternative."""
    special = {"**": ".*", "*": "[^ ]*", "#": r"\d+", "(": "(?:", "|": "|", ")": ")"}
    return re.compile("".join(special.get(token, re.escape(token)) for token in re.findall(r"\*\*|.", pattern)))


class DeliberateDifferences:
    def __init__(self):
        with Path(__file__).with_name("differences.csv").open(encoding="utf-8", newline="") as text:
            self.entries = dict(enumerate(csv.DictReader(text), start=2))
        for line, entry in self.entries.items():
            if None in entry or not all(entry.values()):
                raise ValueError(f"differences.csv:{line}: each of the six columns needs a value")
            if set(entry["banyan"]) & set("*#"):
                raise ValueError(f"differences.csv:{line}: a wildcard in the column banyan would accept a wrong result; list the values")
        self.patterns = {line: {column: compiled(entry[column]) for column in PATTERN_COLUMNS} for line, entry in self.entries.items()}
        self.used = set()

    def lists(self, difference):
        for line, patterns in self.patterns.items():
            if all(pattern.fullmatch(getattr(difference, column)) for column, pattern in patterns.items()):
                self.used.add(line)
                return True
        return False

    def unused(self):
        return {line: entry for line, entry in self.entries.items() if line not in self.used}
