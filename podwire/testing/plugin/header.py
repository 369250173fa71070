"""Adds lines to the top of pytest's output."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pytest


class _Header:
    def __init__(self, text: str) -> None:
        self._text = text

    def pytest_report_header(self) -> str:
        return self._text


def add_header(config: pytest.Config, text: str) -> None:
    """Register a plugin that prints the line."""
    config.pluginmanager.register(_Header(text))
