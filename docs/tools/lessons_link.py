"""A MkDocs hook that links pages to the lessons that ``make site`` exports into the site.

A page marks the place with a comment, which a code host does not show.  The comment becomes a link
only if the variable SITE_LESSONS names the directory of the export, so no build has a dead link.
"""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Final

from mkdocs.utils import get_relative_url

if TYPE_CHECKING:
    from mkdocs.structure.pages import Page

MARKER: Final = "<!-- lessons -->"


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Replace the marker with a link, in HTML because MkDocs does not know the export's files."""
    if not (directory := os.environ.get("SITE_LESSONS")):
        return markdown
    url = get_relative_url(f"{directory}/index.html", page.url)
    link = f'<a class="md-button md-button--primary" href="{url}">Take a lesson in your browser</a>'
    return re.sub(f"^{MARKER}$", link, markdown, flags=re.MULTILINE)
