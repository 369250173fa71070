"""Which test files ``make affected`` runs, and which it lists."""

from __future__ import annotations

from pathlib import Path

import pytest

from tools.suite import selection
from tools.suite.affected import describe, targets_for
from tools.suite.changes import Change
from tools.suite.ranking import Suite
from tools.suite.selection import Selection, select

PROJECT = {
    "tests/unit/agents/test_names.py": "",
    "tests/unit/agents/flannel/test_mirror.py": "",
    "tests/unit/agents/flannel/core/test_below.py": "",
    "tests/unit/completeness/test_tables.py": "",
    "tests/unit/docs/test_headings.py": "",
    "tests/unit/suite/test_steps.py": "",
    "tests/property/test_wire.py": "from podwire.emulator.net.wire import Frame",
    "tests/sim/test_importer.py": "from podwire.agents.bird import (\n    rib,\n    speaker,\n)",
    "tests/sim/test_guides.py": 'follow("racks")',
    "tests/sim/maps/test_scene.py": "",
    "tests/e2e/test_weave_peers.py": "",
    "tests/e2e/test_plugin.py": 'run("--podwire-replay-dir=.")',
    "tests/e2e/test_errors.py": 'assert "no such pod" in output',
    "tests/support/low.py": "",
    "tests/support/high.py": "from tests.support.low import wait\nread('hello.yaml')",
    "tests/interop/test_waiter.py": "from tests.support import high",
}


def selected(changes: dict[str, str]) -> Selection:
    suite = Suite({Path(name): text for name, text in PROJECT.items()})
    return select({Path(name): Change(lines) for name, lines in changes.items()}, suite)


def names(tests: list[Path]) -> list[str]:
    return [test.stem.removeprefix("test_") for test in tests]


@pytest.mark.parametrize(
    ("changed", "run"),
    [
        ("agents/flannel/core/leaser.py", {"mirror", "below"}),
        ("agents/flannel/new/backend.py", {"mirror", "below"}),
        ("agents/networks.py", {"names"}),
        ("tools/suite/shards.py", {"steps"}),
        ("docs/racks.md", {"headings"}),
        ("tests/property/test_wire.py", {"wire"}),
        ("tests/sim/test_importer.py", set()),
        ("tests/unit/docs/test_deleted.py", set()),
        ("hatch_build.py", set()),
    ],
)
def test_the_cheap_checks_and_the_own_unit_tests_run(
    changed: str, run: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(selection, "MAX_CLOSEST", 0)
    assert set(names(selected({changed: ""}).run)) == {*run, "tables"}


def test_a_closely_related_fast_test_runs_too() -> None:
    assert "wire" in names(selected({"emulator/net/wire.py": ""}).run)


@pytest.mark.parametrize(
    ("changed", "lines", "closest"),
    [
        ("agents/bird/speaker.py", "", "importer"),
        ("agents/weave/router.py", "", "weave_peers"),
        ("podwire/options.py", '+addini("podwire_replay_dir")', "plugin"),
        ("podwire/cli/exec.py", '-fail("no such pod")', "errors"),
        ("docs/racks.md", "", "guides"),
        ("examples/hello.yaml", "", "waiter"),
        ("tests/support/low.py", "", "waiter"),
        ("tests/sim/maps/data/pods.json", "", "scene"),
        ("tests/interop/conftest.py", "", "waiter"),
        ("tests/e2e/test_errors.py", "", "errors"),
    ],
)
def test_the_closest_slow_test_is_listed_first(changed: str, lines: str, closest: str) -> None:
    assert names(selected({changed: lines}).listed)[0] == closest


def test_the_limit_spares_changed_tests_and_the_users_of_a_changed_helper(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(selection, "MAX_RELATED", 0)
    changed = ("agents/bird/speaker.py", "tests/support/low.py", "tests/e2e/test_errors.py")
    assert names(selected(dict.fromkeys(changed, "")).listed) == ["errors", "waiter"]


def test_no_change_selects_no_test() -> None:
    assert selected({}) == Selection([], [])


def test_the_list_is_grouped_by_directory_and_ends_with_a_command() -> None:
    listed = ["tests/sim/test_b.py", "tests/e2e/test_a b.py", "tests/sim/test_a.py"]
    assert describe(list(map(Path, listed)), "pytest").splitlines()[1:] == [
        "  tests/sim: b, a",
        "  tests/e2e: a b",
        "Add SLOW=1 to run them too, or run the closest:",
        "  pytest tests/sim/test_b.py \\",
        "    'tests/e2e/test_a b.py' \\",
        "    tests/sim/test_a.py",
    ]


@pytest.mark.parametrize(
    ("changed", "targets"),
    [
        ("compose.yaml", ["test-compose"]),
        ("agents/apiserver/dashboard/app.js", ["dashboard-types"]),
        ("README.md", ["wording docs"]),
        ("Makefile", ["check"]),
        ("agents/networks.py", []),
    ],
)
def test_other_targets_are_named_for_what_pytest_does_not_check(
    changed: str, targets: list[str]
) -> None:
    assert targets_for([Path(changed)]) == targets
