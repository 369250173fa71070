"""Warnings of the commands that load and pull images."""

from __future__ import annotations

import sys


def warn(text: str) -> None:
    """Print a warning; it is flushed, because a forked process may exit without doing so."""
    print(f"podwire: warning: {text}", file=sys.stderr, flush=True)
