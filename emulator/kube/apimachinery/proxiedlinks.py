"""Links of pods' pages, as they must read behind ``…/proxy/`` of the API server.

A page that a browser got from ``/api/v1/…/proxy/`` may link to ``/next``, which would leave the
proxy: the API server puts its own path before such links.
Source: k8s.io/apimachinery pkg/util/proxy/transport.go.
"""

from __future__ import annotations

import html
import posixpath
import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from collections.abc import Iterator

# Which attributes of which elements are links.
_LINKS: Final = {
    "a": ("href",),
    "applet": ("codebase",),
    "area": ("href",),
    "audio": ("src",),
    "base": ("href",),
    "blockquote": ("cite",),
    "body": ("background",),
    "button": ("formaction",),
    "command": ("icon",),
    "del": ("cite",),
    "embed": ("src",),
    "form": ("action",),
    "frame": ("longdesc", "src"),
    "head": ("profile",),
    "html": ("manifest",),
    "iframe": ("longdesc", "src"),
    "img": ("longdesc", "src", "usemap"),
    "input": ("src", "usemap", "formaction"),
    "ins": ("cite",),
    "link": ("href",),
    "object": ("classid", "codebase", "data", "usemap"),
    "q": ("cite",),
    "script": ("src",),
    "source": ("src",),
    "video": ("poster", "src"),
}

_TEXT_ONLY: Final = ("iframe", "noembed", "noframes", "script", "style", "textarea", "title", "xmp")

_OPENING: Final = re.compile(r"<([a-zA-Z][^\s/>]*+)")
_ATTRIBUTE: Final = re.compile(
    r"""[\s/]*+([^\s/>][^\s/>=]*+)(?:\s*+=\s*+(?:"([^"]*+)"|'([^']*+)'|([^\s>"'][^\s>]*+)))?+"""
)
_CLOSING: Final = re.compile(r"[\s/]*+>")


class Behind(NamedTuple):
    """Where a page was asked for, and where it came from."""

    path: str  # up to and with "/proxy"
    target: str  # the server's host and port
    request_host: str  # the Host of the request

    def link(self, link: str) -> str:
        """A link of the page, or where it redirects to."""
        try:
            parts = urlsplit(link)
        except ValueError:
            return link
        if parts.netloc not in ("", self.target, self.request_host) or not parts.path.startswith(
            "/"
        ):
            return link
        if parts.netloc != self.request_host:
            parts = parts._replace(scheme="", netloc="")
        if not parts.path.startswith(self.path):
            slash = "/" if parts.path.endswith("/") else ""
            parts = parts._replace(path=posixpath.normpath(self.path + parts.path) + slash)
        return parts.geturl()

    def page(self, text: str) -> str:
        """A page of HTML with its links; all start tags come out in one form, as upstream's do."""
        pieces: list[str] = []
        end = 0
        for tag in _start_tags(text):
            pieces += (text[end : tag.start], self._written(tag))
            end = tag.end
        return "".join((*pieces, text[end:]))

    def _written(self, tag: _Tag) -> str:
        links = _LINKS.get(tag.name, ())
        written = [f"<{tag.name}"]
        for name, value in tag.attributes:
            text = self.link(value) if name in links else value
            written.append(f' {name}="{html.escape(text)}"')
        return "".join(written) + ("/>" if tag.closed else ">")


class _Tag(NamedTuple):
    start: int
    end: int
    name: str
    attributes: list[tuple[str, str]]
    closed: bool  # <br/>


def _start_tags(text: str) -> Iterator[_Tag]:
    """In one pass, whatever is left open: the standard library's parser takes the square of it."""
    at = 0
    while (start := text.find("<", at)) >= 0:
        if text.startswith("<!--", start):
            at = text.find("-->", start + 4)
            if at < 0:
                return
            continue
        opening = _OPENING.match(text, start)
        if opening is None:
            at = start + 1
            continue
        name, at = opening[1].lower(), opening.end()
        attributes = []
        while (found := _ATTRIBUTE.match(text, at)) is not None:
            value = html.unescape(found[2] or found[3] or found[4] or "")
            attributes.append((found[1].lower(), value))
            at = found.end()
        closing = _CLOSING.match(text, at)
        if closing is None:
            return  # the page ends within the tag
        at = closing.end()
        yield _Tag(start, at, name, attributes, "/" in closing[0])
        if name in _TEXT_ONLY:
            end = re.compile(rf"</{name}(?=[\s/>])", re.IGNORECASE).search(text, at)
            if end is None:
                return
            at = end.end()
