"""A MkDocs hook that makes links to files outside docs/ work in the site.

Pages use ordinary relative links, as a code host expects.  The hook copies each linked file into
the site below ``repository/``: Markdown as a page, other text as a page with one code block, and a
directory as its README.md or a list of its files.  A link to a missing file fails the build.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote, urlsplit

from mkdocs.structure.files import File, InclusionLevel

from docs.tools import markdown_text as md

if TYPE_CHECKING:
    from collections.abc import Callable

    from mkdocs.config.defaults import MkDocsConfig
    from mkdocs.structure.files import Files

PREFIX: Final = "repository/"
_IMAGES: Final = (".svg", ".png", ".jpg", ".gif")
_LANGUAGES: Final = {".py": "python", ".yml": "yaml", ".conf": "text", ".lock": "text"}
# Code comes first, so that nothing in it is taken for a link.
_LINK: Final = re.compile(
    r"^ *(?P<fence>`{3,}).*?^ *(?P=fence)|(?P<ticks>`+)[^`]+(?P=ticks)"
    r"|(?P<before>\]\(|^\[[^\]\n^]+\]: +)(?P<target>[^\s)]+)",
    re.DOTALL | re.MULTILINE,
)


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Rewrite the links of all pages, and add the files that they and the navigation refer to."""
    root = Path(config.docs_dir).parent
    pending = [each.removeprefix(PREFIX) for each in _pages_of(config.nav) if PREFIX in each]

    def place(path: str) -> str:
        """Return the place in the site of a path in the repository."""
        if (root / path / "README.md").is_file():
            path = posixpath.normpath(f"{path}/README.md")
        if path.startswith("docs/") and not path.startswith("docs/tools"):
            return path.removeprefix("docs/")
        if path == "docs":
            return "index.md"
        pending.append(path)
        return _uri(path)

    for file in files.documentation_pages():
        file.content_string = _relink(
            file.content_string, f"docs/{file.src_uri}", file.src_uri, place
        )
    done: set[str] = set()
    while pending:
        path = pending.pop()
        if path in done or path.startswith("..") or not (root / path).exists():
            continue
        done.add(path)
        content: str | bytes
        if path.endswith(_IMAGES):
            content = (root / path).read_bytes()
        else:
            content = _relink(_as_markdown(root, path), path, _uri(path), place)
        inclusion = InclusionLevel.NOT_IN_NAV
        files.append(File.generated(config, _uri(path), content=content, inclusion=inclusion))
    return files


def _pages_of(nav: object) -> list[str]:
    if isinstance(nav, str):
        return [nav]
    entries = nav.values() if isinstance(nav, dict) else nav if isinstance(nav, list) else []
    return [page for entry in entries for page in _pages_of(entry)]


def _uri(path: str) -> str:
    return PREFIX + (path if path.endswith((".md", *_IMAGES)) else f"{path}.md")


def _relink(text: str, path: str, uri: str, place: Callable[[str], str]) -> str:
    """Rewrite the relative links of the file ``path``, which the site has at ``uri``."""

    def replace(match: re.Match[str]) -> str:
        url = urlsplit(match["target"] or "")
        if url.scheme or not url.path or url.path.startswith("/"):
            return match[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(path), unquote(url.path)))
        link = posixpath.relpath(place(target), posixpath.dirname(uri) or ".")
        # Only a code host has anchors for lines.
        keeps_anchor = url.fragment and not re.match(r"L\d+", url.fragment)
        return f"{match['before']}{link}" + (f"#{url.fragment}" if keeps_anchor else "")

    return _LINK.sub(replace, text)


def _as_markdown(root: Path, path: str) -> str:
    found = root / path
    if found.suffix == ".md":
        return found.read_text(encoding="utf-8")
    if found.is_dir():
        # Only the files of examples are copied; any other directory could pull in the whole source.
        is_linked = path.startswith("examples")
        names = sorted(each.name for each in found.iterdir() if each.name[0] not in "._")
        body = "\n".join(
            f"- [`{name}`]({found.name}/{name})" if is_linked else f"- `{name}`" for name in names
        )
    else:
        language = _LANGUAGES.get(found.suffix, found.suffix[1:] or "text")
        # The second class keeps a text file from being shown as a program's output.
        body = md.fenced(found.read_text(encoding="utf-8"), f"{{.{language} .copy}}")
    return md.page(["---\nsearch: {exclude: true}\n---", f"# `{path}`", body])
