"""The site that docs/build makes. The pages are plain Markdown, as a forge shows them; what Sphinx wants besides is made here."""

import re

project = "Banyan"
extensions = ["myst_parser"]
root_doc = "docs/README"
include_patterns = ["README.md", "CHANGELOG.md", "helm/banyan/README.md", "docs/*.md", "docs/*/*.md", "docs/standard/onem2m/*.md", "docs/clients/*/README.md", "cluster-tests/README.md", "cluster-tests/**/README.md", "helm/tests/README.md", "node/crates/model/tables/README.md"]
exclude_patterns = ["**/.tools"]
highlight_language = "text"
# Links to headings are checked down to this level.
myst_heading_anchors = 4

html_theme = "furo"
html_title = "Banyan"
html_copy_source = False

# Pages that list others: the side bar has what they link to, under their headings.
LISTS = ["docs/README", "docs/decisions/README", "docs/standard/README", "docs/standard/onem2m/README", "docs/testing"]


def list_pages(_app, page, source):
    if page in LISTS:
        for heading, section in re.findall(r"^##? (.+)$((?:\n(?!#).*)*)", source[0], re.MULTILINE):
            pages = re.findall(r"^\|.*?\]\(([^)]+)\.md\)", section, re.MULTILINE)
            if pages:
                source[0] += "\n".join(["", "```{toctree}", ":hidden:", f":caption: {heading}", "", *pages, "```", ""])


def setup(app):
    app.connect("source-read", list_pages)
