"""MkDocs hooks that let the same Markdown serve in the repository and as the site.

The README is the site's first page, and docs/contents.md is the navigation. A file of the repository that a page
links to is published with the site.
"""

import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

TOP = Path(__file__).resolve().parent.parent
_DOCS, _README = TOP / "docs", TOP / "README.md"
_LINK = re.compile(r"\[([^]]*)\]\((?![a-z]+:|#)([^)#]+)([^)]*)\)")


def _uri_of(path: Path) -> str:
    """Return where a file of the repository is in the site."""
    if path == _README:
        return "index.md"
    return str(path.relative_to(_DOCS)) if path.is_relative_to(_DOCS) else f"repository/{path.relative_to(TOP)}"


def on_config(config: MkDocsConfig) -> None:
    parts = (part.partition("\n") for part in (_DOCS / "contents.md").read_text(encoding="utf-8").split("\n## ")[1:])
    groups = {
        title: [{name: _uri_of((_DOCS / path).resolve())} for name, path, _ in _LINK.findall(pages)]
        for title, _, pages in parts
    }
    config.nav = [
        {"Overview": "index.md"},
        {"Contents": "contents.md"},
        *({title: pages} for title, pages in groups.items()),
    ]


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the README, and every file outside docs/ to which a page links."""
    pages, added = [_README, *_DOCS.rglob("*.md")], {_README}
    for page in pages:
        linked = ((page.parent / path).resolve() for _, path, _ in _LINK.findall(page.read_text(encoding="utf-8")))
        new = {path for path in linked if path.is_file() and not path.is_relative_to(_DOCS)} - added
        added |= new
        pages += (path for path in new if path.suffix == ".md")
    for path in added:
        files.append(File.generated(config, _uri_of(path), abs_src_path=str(path)))


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Point each link at its file's place in the site. MkDocs reports those that lead nowhere."""
    source = Path(page.file.abs_src_path or "")

    def moved(link: re.Match[str]) -> str:
        target = _uri_of((source.parent / link[2]).resolve())
        return f"[{link[1]}]({os.path.relpath(target, Path(page.file.src_uri).parent)}{link[3]})"

    return _LINK.sub(moved, markdown)
