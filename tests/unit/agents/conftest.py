"""Isolates the tests of agents from the caches that a process shares."""

from __future__ import annotations

import pytest

from podwire.emulator.net.stack.netfilter.iptables.forms import FORMS, RuleForms


@pytest.fixture(autouse=True)
def empty_rule_forms(monkeypatch: pytest.MonkeyPatch) -> None:
    """A cache that earlier tests have almost filled would be cleared while a test counts lines."""
    for version in FORMS:
        monkeypatch.setitem(FORMS, version, RuleForms())
