"""The order in which the parts of a remedy are shown."""

from __future__ import annotations

import pickle
from copy import deepcopy

import pytest

from podwire.diagnosis.core.diffs.layout import remedy_parts, remedy_text
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy

GONE = Remedy("if it is gone", "docker run a")
PREFERRED = Remedy("if you prefer", "kubectl delete a")
EDIT = Remedy("edit b", "kubectl edit b")
SHOWN = {
    Remedy("Restore the link", "podwire heal a b"): "podwire heal a b\nRestore the link.",
    Remedy("", "podwire heal a"): "podwire heal a",
    Remedy("Start a", "cd /x", "env podwire node"): "cd /x && env podwire node\nStart a.",
    Remedy("Fix it; see", "kubectl get a"): "kubectl get a\nFix it; see this command's output.",
    Remedy("Check it with", "podwire status"): "podwire status\nCheck it with this command.",
    "Wait: kubectl needs the API server.": "Wait: kubectl needs the API server.",
    # Alternatives
    Remedy("Undo it", "kubectl delete a").with_fallback(EDIT): (
        "kubectl delete a\nUndo it.\nOr edit b:\nkubectl edit b"
    ),
    Remedy("Wait").with_fallback(EDIT): "kubectl edit b\nWait; or edit b.",
    Remedy("Start a", "docker start a", alternatives=[GONE, PREFERRED]): (
        "docker start a\nStart a.\nIf it is gone:\ndocker run a\nIf you prefer:\nkubectl delete a"
    ),
    Remedy("Start a", "docker start a", alternatives=[GONE], exception="it is old"): (
        "docker start a\nStart a (unless it is old).\nIf it is gone:\ndocker run a"
    ),
    # Commands that must not be typed without reading
    Remedy("Start a", alternatives=[PREFERRED]): "Start a.\nIf you prefer:\nkubectl delete a",
    Remedy("Start a, or remove it", "kubectl delete a"): "Start a, or remove it:\nkubectl delete a",
    Remedy("Undo it", "podwire heal").after("Wait. Otherwise,"): (
        "Wait. Otherwise, undo it:\npodwire heal"
    ),
    Remedy("This opens a. Allow it", "kubectl delete b", purpose="opening"): (
        "This opens a. Allow it:\nkubectl delete b"
    ),
}


@pytest.mark.parametrize("remedy", SHOWN)
def test_the_command_to_type_comes_first(remedy: str) -> None:
    assert remedy_text(remedy) == SHOWN[remedy]


@pytest.mark.parametrize("text", ["a; or b: echo c", " (if a: echo b)", "it's.", "\n", ": kill 1"])
def test_a_user_s_text_does_not_divide_a_command(text: str) -> None:
    command = str(Command("kubectl annotate", (text,)))
    assert remedy_parts(Remedy("Undo it", command)) == [
        ("command", command),
        ("advice", "Undo it."),
    ]


def test_a_user_s_text_in_the_advice_is_no_command() -> None:
    assert remedy_parts("Remove a: echo b") == [("advice", "Remove a: echo b")]


def test_a_remedy_is_a_sentence_whose_copies_keep_their_fields() -> None:
    remedy = Remedy("Start a", "cd a", "make", alternatives=[GONE], exception="it is old")
    assert remedy == "Start a (if it is gone: docker run a; unless it is old): cd a && make"
    for copy in (deepcopy(remedy), pickle.loads(pickle.dumps(remedy))):
        assert (copy, vars(copy)) == (remedy, vars(remedy))


def test_a_remedy_runs_only_whole_commands() -> None:
    remedy = Remedy("Repair it", "ip route del 10.0.0.10", "a && b")
    assert remedy.runs("ip route del 10.0.0.10 && a")
    assert not remedy.runs("ip route del 10.0.0.1")
    assert not Remedy("Wait").runs("")
