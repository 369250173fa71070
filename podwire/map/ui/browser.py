"""Opens a URL that contains a secret in the user's browser."""

from __future__ import annotations

import contextlib
import html
import sys
import tempfile
import threading
import webbrowser
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Generator


@contextlib.contextmanager
def opened(url: str) -> Generator[None]:
    """Open a private file that redirects to ``url``: all users can read a command line."""
    with tempfile.TemporaryDirectory(prefix="podwire-ui-") as directory:
        page = Path(directory, "open.html")
        page.touch(mode=0o600)
        page.write_text(
            '<!doctype html><meta charset="utf-8"><title>Podwire</title>'
            f'<meta http-equiv="refresh" content="0;url={html.escape(url)}">\n'
        )
        # Some browsers return only when they exit.
        threading.Thread(target=_open, args=(page.as_uri(),), daemon=True).start()
        yield


def _open(uri: str) -> None:
    if not webbrowser.open(uri):
        print("podwire: could not start a browser; open the URL yourself", file=sys.stderr)
