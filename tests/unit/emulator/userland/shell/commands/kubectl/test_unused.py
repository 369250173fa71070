"""Every flag of the built-in kubectl is read, or gives a warning."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from podwire.emulator.userland.shell.commands.kubectl import kubectl
from podwire.emulator.userland.shell.commands.kubectl.core.arguments import parse
from podwire.emulator.userland.shell.commands.kubectl.core.unused import NOT_EMULATED, unused_flags
from podwire.emulator.userland.shell.commands.kubectl.verbs import table


def test_every_declared_flag_is_named_outside_its_declaration() -> None:
    source = "".join(each.read_text() for each in Path(kubectl.__file__).parent.rglob("*.py"))
    named = set(re.findall(r'"([a-z-]+)"(?!:)', source))
    verbs = [verb for name in table.VERBS if (verb := table.find(name))]
    for verb in verbs:  # the list grows by the subcommands
        verbs.extend(verb.subcommands.values())
    assert {flag for verb in verbs for flag in verb.options} - named - set(NOT_EMULATED) == set()


@pytest.mark.parametrize(
    ("line", "unused"),
    [
        ("apply -f a --record --validate=false", ["record"]),
        ("rollout history deploy/a --revision=2 --timeout=1s", ["timeout"]),
        ("rollout status deploy/a --timeout=1s", []),
        ("cordon a --force", ["force"]),
        ("drain a --force", []),
        ("rollout undo deploy/a --revision=2", ["revision"]),
        (
            "expose pod a --load-balancer-ip=a --override-type=json",
            ["load-balancer-ip", "override-type"],
        ),
        ("get pods -o yaml --template=a", ["template"]),
        ("get pods -w -o name", ["watch"]),
        ("get pods -w -o wide", []),
        ("run a --image=b --rm --replicas=2 --type=NodePort", ["rm", "type", "replicas"]),
        ("run a --image=b --expose --port=1 --type=NodePort", []),
        ("run a --image=b -it --rm", []),
    ],
)
def test_flags_without_effect(line: str, unused: list[str]) -> None:
    name, *words = line.split()
    verb = table.find(name)
    assert verb is not None
    assert unused_flags(name, parse(words, verb.options), is_current=True) == unused
