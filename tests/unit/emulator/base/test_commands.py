"""Suggested commands name their cluster, and quote their arguments."""

from __future__ import annotations

import pytest

from podwire.emulator.base.commands import in_terminal, suggest
from podwire.emulator.base.text.printable import printable


@pytest.mark.parametrize(
    ("selected", "cluster", "option"),
    [
        ("", "podwire", ""),
        ("", "lab", " --name lab"),
        ("other", "podwire", " --name podwire"),
        ("other", "other", " --name other"),
    ],
)
def test_a_command_names_its_cluster_unless_every_shell_selects_it(
    selected: str, cluster: str, option: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_CLUSTER", selected)
    with in_terminal(cluster):
        command = suggest("nodes add", "run podwire heal first")
    assert str(command) == f"podwire nodes add{option} 'run podwire heal first'"
    assert str(suggest("heal")) == "podwire heal"


def test_escaping_keeps_ordinary_text_and_can_be_repeated() -> None:
    escaped = printable("é\\ 名\x1b[2J\n\x9b\u202e\udcff")
    assert escaped == r"é\ 名\x1b[2J\n\x9b\u202e\udcff" == printable(escaped)
