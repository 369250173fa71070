"""Advice has a variant for the page, which lacks some subcommands."""

from __future__ import annotations

from podwire.emulator.base.commands import advise, advising_in_browser, log_of


def test_the_variant_applies_only_inside_the_block() -> None:
    with advising_in_browser():
        assert advise("host", in_browser="page") == "page"
        assert log_of("node-1", is_supervised=True) == "podwire exec node-1 -- journalctl"
    assert advise("host", in_browser="page") == "host"
