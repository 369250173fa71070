"""Which command on a machine has made a deviation, what it has removed, and how it is shown."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.changes.relevance import touches_on
from podwire.diagnosis.core.changes.scope import Scope
from podwire.diagnosis.core.journal.change_texts import of_machine
from podwire.diagnosis.core.journal.machine_changes import (
    all_removals,
    has_removals,
    made_in,
    origin_of,
    shown_command,
    undo_everywhere,
)
from tests.support.diagnosis.edits import with_field
from tests.support.diagnosis.evidence import Fields, cluster, mismatch, node
from tests.support.diagnosis.journal import commands
from tests.support.diagnosis.servers import WEB_IP
from tests.support.diagnosis.services import CLUSTER_IP, about

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

ROOT = ("node-0", "root")
SUBNET = "10.244.1.0/24"


def history(*values: tuple[str, str], kind: str = "route", subject: str = SUBNET) -> Evidence:
    """Return a cluster with a command on node-0 for each pair of an old and a new value."""
    return cluster("node-1", node("node-0", **commands(kind, subject, *values)))


def record(*values: tuple[str, str], **fields: Any) -> Any:
    """Return one command with an effect on a route for each pair of an old and a new value."""
    changes = commands("route", SUBNET, *values or [("", "a")])["history"]["changes"]
    effects = [change["effects"][0] for change in changes]
    return changes[0] | {"pod": "", "effects": effects} | fields


def machine_with_journal(name: str, *changes: Any, now: float = 1000.0) -> Fields:
    return node(name, history={"now": now, "changes": [*changes]})


@pytest.mark.parametrize(
    ("values", "removals"),
    [
        pytest.param([("a", "")], [], id="original-deleted"),
        pytest.param([("", "a"), ("a", "")], [("a", 1)], id="taken-back"),
        pytest.param(
            [("", "a"), ("a", "b"), ("b", "")], [("b", 1), ("a", math.inf)], id="replaced"
        ),
        pytest.param([("a", ""), ("", "a"), ("a", "")], [], id="repair-deleted"),
    ],
)
def test_a_removal_ends_what_an_earlier_command_has_built(values: Any, removals: Any) -> None:
    evidence = history(*values)
    assert [(each.effect["before"], each.lifetime_s) for each in all_removals(evidence)] == removals
    made = made_in(ROOT, evidence)
    assert (made[0].age_s, made[-1].age_s) == (1, len(values))
    assert has_removals(made[0], evidence) == bool(removals)
    assert not has_removals(made[-1], evidence)


def test_only_present_effects_in_the_namespace_and_the_ip_version_count() -> None:
    changes = [with_field(record(), "effects.0.version", version) for version in (0, 4, 6)]
    changes += [record(is_in_effect=False), with_field(record(), "effects.0.netns", "cni-web")]
    made = made_in(ROOT, cluster(machine_with_journal("node-0", *changes)))
    assert [each.change for each in made] == [changes[1], changes[0]]


@pytest.mark.parametrize(
    ("deviation", "kind", "guilty", "later"),
    [
        (mismatch("ip-rule", "x", wanted="5: to a"), "ip-rule", ("7: to a", ""), ("5: to b", "")),
        (mismatch("ip-rule", "x", wanted="5: a"), "ip-rule", ("5: a", ""), ("7: a", "8: a")),
        (mismatch("foreign-rule", "x", found="5: a"), "ip-rule", ("", "5: a"), ("", "5: b")),
        (
            mismatch("device", "x", aspect="mac"),
            "device",
            ("address a", "address b"),
            ("", "mtu 9"),
        ),
        (mismatch("device", "x", aspect="missing"), "device", ("type vxlan", ""), ("mtu 9", "")),
        (
            mismatch("foreign-route", "x", table="main"),
            "route",
            ("", "via a"),
            ("", "via a table 7"),
        ),
        (mismatch("foreign-route", "x", table="main"), "route", ("", "via a"), ("via b", "")),
        (mismatch("foreign-route", "x", table="7"), "route", ("", "a table 7 metric 1"), ("", "a")),
    ],
)
def test_a_later_command_about_another_aspect_is_not_the_origin(
    deviation: Any, kind: str, guilty: Any, later: Any
) -> None:
    made = origin_of(deviation, ROOT, history(guilty, later, kind=kind, subject="x"))
    assert made.change["command"] == ["set", "0"]


@pytest.mark.parametrize(
    "deviation", [mismatch("route", SUBNET), mismatch("address", "eth0", wanted=SUBNET)]
)
def test_the_origin_has_the_kind_and_the_subject_of_the_deviation(deviation: Any) -> None:
    kind = deviation["kind"]
    assert origin_of(deviation, ROOT, history(("a", ""), kind=kind))
    assert not origin_of(deviation, ROOT, history(("a", ""), kind=kind, subject="192.0.2.0/24"))
    assert not origin_of(deviation, ROOT, history(("a", ""), kind="set"))


def test_one_mistake_on_several_machines_is_undone_on_each_of_them_once() -> None:
    mistake = record(time=500.0)
    evidence = cluster(
        machine_with_journal("node-0", mistake),
        machine_with_journal("node-1", record(time=621.0)),
        machine_with_journal("node-2", record(time=500.0, netns="cni-web")),
        machine_with_journal("node-3", record(("", "b"), time=500.0)),
        # This clock is 1000 s ahead.
        machine_with_journal("node-4", record(time=1380.0), record(time=1620.0), now=2000.0),
    )
    assert undo_everywhere("node-0", mistake, evidence) == (
        "podwire exec node-0 -- undo 0 && podwire exec node-4 -- undo 0"
    )


def test_a_command_is_listed_with_its_place_and_its_effects() -> None:
    change = of_machine("node-0", record(("", "a"), ("a", "b"), ("b", ""), pod="default/web"))
    assert (change.target, change.summary) == ("pod web", "in pod web: set 0")
    assert change.details == (
        f"route {SUBNET} was added: a",
        f"route {SUBNET} changed from a to b",
        f"route {SUBNET} was removed: b",
    )


@pytest.mark.parametrize(("excess", "mark"), [(0, ""), (1, "...")])
def test_long_commands_and_lists_of_effects_are_shortened(excess: int, mark: str) -> None:
    assert shown_command(record(command=["x" * (120 + excess)])) == f"'{'x' * 120}{mark}'"
    command = "x" * (200 + excess)
    change = of_machine("node-0", record(command=[command]))
    assert change.summary == f"on node-0: {'x' * 200}{mark}"
    assert change.details[:-1] == (command,) * excess
    many = of_machine("node-0", record(*[("", "a")] * (200 + excess)))
    assert many.details[200:] == ("and 1 more",) * excess


@pytest.mark.parametrize(
    ("lines", "text"),
    [
        ([("", "10.9.9.9\tdb")], 'gained the line "10.9.9.9 db"'),
        (
            [("a", ""), ("b", ""), ("", "c")],
            'lost the line "a" and 1 more, and gained the line "c"',
        ),
        ([("", "")], "was edited"),
    ],
)
def test_the_edit_of_a_file_is_described_by_its_lines(lines: Any, text: str) -> None:
    edit = record(*lines, kind="file", command=["edit", "/etc/hosts"])
    assert of_machine("node-0", edit).summary == f"on node-0: /etc/hosts {text}"
    assert shown_command(edit) == "an edit of /etc/hosts"


HOSTS = {"kind": "file", "command": ["edit", "/etc/hosts"]}
RULE = {"kind": "rule", "version": 4, "subject": "FORWARD", "device": "", "before": "", "after": ""}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (record(("", "10.9.9.9 web"), ("", "10.9.9.8 db"), **HOSTS), True),
        (record(("10.9.9.9 web", ""), **HOSTS), True),
        (record(("", "10.9.9.9 db"), **HOSTS), False),
        (record(pod="default/client", **HOSTS), True),
        (record(pod="default/db", **HOSTS), False),
        (record(kind="file", command=["edit", "/etc/bird.conf"]), True),
        (record(kind="daemon", netns=""), True),
        (record(effects=[]), True),
        (record(pod="default/client", netns="cni-unused"), False),
        (record(effects=[RULE | {"before": "-d 192.0.2.0/24 -j DROP"}]), False),
        (record(effects=[RULE | {"after": "-d 192.0.2.0/24 -j DROP"}]), False),
        (
            record(
                effects=[RULE | {"after": f"-d {net} -j DROP"} for net in ("192.0.2.0/24", SUBNET)]
            ),
            True,
        ),
    ],
)
def test_which_changes_of_a_machine_touch_a_path(change: Any, expected: bool) -> None:
    scope = Scope({about("Pod/client")}, hosts={"web"}, addresses={WEB_IP, CLUSTER_IP})
    scope.places[ROOT] = set()
    assert touches_on("node-0", change, scope, [4]) == expected


def test_without_a_path_every_change_of_the_machine_may_matter() -> None:
    scope = Scope(places={ROOT: set()}, needs_dns=True)
    rule = RULE | {"after": "-d 192.0.2.0/24 -j DROP", "device": "eth1"}
    for change in (record(), record(**HOSTS), record(effects=[rule]), record(kind="daemon")):
        assert touches_on("node-0", change, scope, [4])
        assert not touches_on("node-1", change, scope, [4])
