"""The order in which the parts of a remedy are shown."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.diffs.layout import remedy_parts, remedy_text
from podwire.emulator.base.commands import Command

SHOWN = {
    "Restore the link: podwire heal a b": "podwire heal a b\nRestore the link.",
    "podwire heal a": "podwire heal a",
    "Resume a: kill -CONT 7": "kill -CONT 7\nResume a.",
    "Start a: cd /x && env podwire node": "cd /x && env podwire node\nStart a.",
    "Fix it; see: kubectl get pods": "kubectl get pods\nFix it; see this command's output.",
    "Check it with: podwire status": "podwire status\nCheck it with this command.",
    "Wait: kubectl needs the API server.": "Wait: kubectl needs the API server.",
    # Alternatives
    "Undo it: kubectl delete a; or edit b: kubectl edit b": (
        "kubectl delete a\nUndo it.\nOr edit b:\nkubectl edit b"
    ),
    "Start a (if it is gone: docker run a; if you prefer: kubectl delete a): docker start a": (
        "docker start a\nStart a.\nIf it is gone:\ndocker run a\nIf you prefer:\nkubectl delete a"
    ),
    "Start a (if it is gone: docker run a; unless it is old): docker start a": (
        "docker start a\nStart a (unless it is old).\nIf it is gone:\ndocker run a"
    ),
    # Commands that must not be typed without reading
    "Start a (if you prefer: kubectl delete a)": "Start a.\nIf you prefer:\nkubectl delete a",
    "Start a, or remove it: kubectl delete a": "Start a, or remove it:\nkubectl delete a",
    "Wait. Otherwise, undo it: podwire heal": "Wait. Otherwise, undo it:\npodwire heal",
    "This opens a. Allow it: kubectl delete b": "This opens a. Allow it:\nkubectl delete b",
}


@pytest.mark.parametrize("remedy", SHOWN)
def test_the_command_to_type_comes_first(remedy: str) -> None:
    assert remedy_text(remedy) == SHOWN[remedy]


@pytest.mark.parametrize("text", ["a; or b: echo c", " (if a: echo b)", "it's.", "\n", ": kill 1"])
def test_a_user_s_text_does_not_divide_a_command(text: str) -> None:
    command = str(Command("kubectl annotate", (text,)))
    assert remedy_parts(f"Undo it: {command}") == [("command", command), ("advice", "Undo it.")]


def test_a_user_s_text_in_the_advice_is_no_command() -> None:
    assert remedy_parts("Remove a: echo b: podwire heal")[0] == ("command", "podwire heal")
