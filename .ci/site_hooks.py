"""Hooks of MkDocs that build the site from pages which are written for the forge."""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import Files
from mkdocs.structure.pages import Page

INDEX = "README.md"
HEADING = re.compile(r"(#{2,3}) (.+)")
ENTRY = re.compile(r"- \[(.+?)\]\((\w.*?)\)")
RELATIVE_LINK = re.compile(r"\]\((\.\./[^)\s]*)\)")

Section = list[dict[str, "str | Section"]]


def on_config(config: MkDocsConfig) -> None:
    """Makes the navigation from the headings and lists of the index."""
    nav: Section = [{"Home": INDEX}]
    part = group = nav

    for line in Path(config.docs_dir, INDEX).read_text(encoding="utf-8").splitlines():
        if heading := HEADING.fullmatch(line):
            group = []
            if heading[1] == "##":
                nav.append({heading[2]: group})
                part = group
            else:
                part.append({heading[2]: group})
        elif entry := ENTRY.match(line):
            group.append({entry[1]: entry[2]})

    config.nav = nav


def on_page_markdown(markdown: str, *, page: Page, config: MkDocsConfig, files: Files) -> str:
    """Leads links that leave the manual to the source, and ranks the page for the search."""
    folder = posixpath.dirname(page.file.src_uri)
    if not folder:
        page.meta["search"] = {"exclude": True}  # the index
    elif folder == "guides":
        page.meta["search"] = {"boost": 2}

    def resolve(link: re.Match[str]) -> str:
        path = posixpath.normpath(posixpath.join("docs", folder, link[1]))
        if path.startswith("docs/"):
            return link[0]
        return f"]({config.extra['source_url']}/{path})"

    return RELATIVE_LINK.sub(resolve, markdown)
