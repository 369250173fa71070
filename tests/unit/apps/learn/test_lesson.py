"""Lesson files, and the actions of ``podwire learn`` that need no running cluster."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.learn import catalog, text, verification
from podwire.apps.learn.lesson import Apply, parse, parse_and_warn
from podwire.apps.learn.progress import Progress
from podwire.cli.main import main
from podwire.emulator.base.errors import UsageError
from tests.support.lessons import EXAMPLE, PAGE, example_with

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    (tmp_path / "lesson").mkdir()
    return tmp_path / "lesson"


def check(**fields: Any) -> dict[str, Any]:
    return {"checks": [{"goal": "x", "run": "true", **fields}]}


def test_every_built_in_lesson_is_listed_and_documented() -> None:
    assert {*catalog.DIRECTORY.iterdir()} == {*catalog.FILES.values()}
    names = "overlay services dns policies bgp gossip mtu conntrack uplink interface ipv6 gateway"
    assert " ".join(catalog.NAMES) == names
    for name in catalog.NAMES:
        lesson = parse(catalog.read_source(name), name)
        assert f"| `{name}` | {lesson.title} |" in PAGE.read_text()


def test_manifests_are_read_as_by_kubectl(capsys: pytest.CaptureFixture[str]) -> None:
    typed = '{"apiVersion": "v1", "kind": "PodList", "items": [{"metadata": {}, "a": 1, "a": 2}]}'
    lesson = parse_and_warn(example_with(setup=[{"apply": typed * 2}]), "mine.yaml")
    (step,) = lesson.setup
    assert isinstance(step, Apply)
    assert step.objects == ({"apiVersion": "v1", "kind": "Pod", "metadata": {}, "a": 2},) * 2
    warning = 'podwire: mine.yaml: setup[0].apply: line 1, column 81: the key "a" has two different'
    assert capsys.readouterr().err.startswith(warning)


def test_the_manifests_of_all_steps_have_a_common_limit() -> None:
    step = {"apply": f"kind: Pod\na: &a {'x' * 100_000}\nb: [{'*a,' * 160}]"}
    with pytest.raises(UsageError, match=r"^mine: setup\[4\].apply: line 3, .*more than 64 MiB"):
        parse(example_with(setup=[step] * 5), "mine")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_from_windows_are_read(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "mine.yaml"
    path.write_bytes(EXAMPLE.replace("\n", "\r\n").encode(encoding))
    assert parse(catalog.read_source(str(path)), "") == parse(EXAMPLE, "")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"hint": ["x"]}, "hint: unknown field (known: title, "),
        ({"title": None}, "title: missing or empty"),
        ({"scenario": "\x1b[2J"}, "scenario: remove the control character"),
        ({"hints": [{"Try": "ping"}]}, "hints[0]: expected text, found a mapping; put it in"),
        ({"checks": []}, "checks: expected a list of 1 to 50"),
        ({"checks": [{"goal": "x", "kubectl": "x", "exitCode": 300}]}, "checks[0].exitCode: must"),
        ({"validTricks": ["reset"]}, "validTricks[0]: unknown trick 'reset' (available: restart, "),
        ({"settle": "1h"}, "settle: must be at most 300s"),
        ({"fault": [{"run": "true"}]}, "fault[0]: expected 'node' with 'run'"),
        ({"fault": [{"node": "host", "run": "true"}]}, "fault[0].node: 'host' is not one of node"),
        ({"fault": [{"pod": "a/b/c", "run": "true"}]}, "fault[0].pod: expected NAME or"),
        ({"setup": [{"apply": "web.yaml"}]}, "setup[0].apply: expected Kubernetes objects"),
        ({"setup": [{"apply": "kind: Pod", "run": "x"}]}, "setup[0]: apply cannot be combined"),
        ({"fault": [{"probe": {}, "run": "true"}]}, "fault[0].probe: unknown field"),
        ({"fault": [{"cutt": "node-0"}]}, "fault[0].cutt: unknown field"),
        ({"fault": [{"cut": "node-0", "for": "5s"}]}, "fault[0]: remove 'at' and 'for'"),
        ({"fault": [{"cut": ["a", "b", "c"]}]}, "fault[0].cut: expected one or two names"),
        (
            {"fault": [{"hang": "a", "run": "x"}]},
            "fault[0]: hang has no field 'run' (available: na",
        ),
        ({"fault": [{"impair": "node-0", "loss": "much"}]}, "fault[0]: loss must be a number"),
        ({"solution": [{"heal": ["a", "b", "c"]}]}, "solution[0].heal: expected 'all', one name"),
        ({"solution": [{"heal": "a", "run": "x"}]}, "solution[0]: heal cannot be combined"),
        (check(probe={}, pod="client"), "checks[0]: expected 'node' with 'run'"),
        (check(probe="client"), "checks[0].probe: expected a mapping"),
        (check(probe={"node": "host"}), "checks[0].probe.node: 'host' is not one of node-0"),
        (check(probe={"labels": {"a": 1}}), "checks[0].probe.labels.a: expected a string"),
        (check(probe={"namespace": "a/b"}), "checks[0].probe.namespace: expected a name"),
        (check(probe={"like": "$FRESH"}), "checks[0].probe.like: expected a name"),
        (check(probe={"like": "a/b"}), "checks[0].probe.like: expected a name"),
        (check(probe={}, backend={"image": "x"}), "checks[0].backend.image: unknown field"),
        (check(probe={}, backend="a/b/c"), "checks[0].backend: expected NAME or"),
        (check(probe={}, backend="web"), "checks[0]: the backend must log $TOKEN"),
        ({"shortcuts": [{"kubectl": "x"}]}, "shortcuts[0]: expected a list"),
        ({"cluster": {"images": {"source": "local"}}}, "cluster.images: unknown field"),
        ({"cluster": {"nodes": [{"ports": ["8080:30080"]}]}}, "cluster.nodes: expected a number"),
        ({"cluster": {"network": {"bgpPort": 1179}}}, "cluster.network.bgpPort: unknown field"),
        ({"cluster": {"network": "flanel"}}, "cluster: "),
        (
            {"cluster": {"racks": 9}},
            "cluster: a lesson has at most 10 routers, but this one has 11",
        ),
        ({"cluster": {"racks": [{"nodes": 11}]}}, "cluster: a lesson has at most 10 nodes"),
    ],
)
def test_a_mistake_is_reported_with_its_place(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse(example_with(**fields), "mine.yaml")
    assert str(caught.value).startswith(f"mine.yaml: {message}")


def test_a_script_stays_one_argument_in_the_solution() -> None:
    script = "echo 'a b' > $HOME/x\nls"
    lesson = parse(example_with(solution=[{"pod": "shop/db", "run": script}]), "")
    words = ["kubectl", "exec", "-n", "shop", "db", "--", "sh", "-ec", script]
    assert shlex.split(text.solution(lesson, "lesson")) == words


@pytest.mark.parametrize(
    ("step", "command"),
    [
        ({"heal": "all"}, "heal"),
        ({"heal": ["node-0", "app in (a)"]}, "heal node-0 'app in (a)'"),
        ({"cut": ["a", "b"], "one_way": True}, "cut a b --one-way"),
        ({"impair": "a", "delay": "1s", "one_way": False}, "impair a --delay=1s"),
        ({"slow": "web", "one": True, "namespace": "x"}, "slow web --namespace=x --one"),
        (
            {"incident": "dns-race", "probability": "5%", "nodes": "node-0,node-1"},
            "incident dns-race node-0,node-1 --probability=5%",
        ),
    ],
)
def test_a_fault_is_printed_as_its_subcommand(step: dict[str, Any], command: str) -> None:
    printed = text.solution(parse(example_with(solution=[step]), ""), "lesson")
    assert printed.replace(" --name lesson", "") == f"podwire {command}"


@pytest.mark.parametrize(("flags", "code", "status"), [([], 0, "note"), (["--strict"], 1, "FAIL")])
def test_a_note_fails_only_a_strict_verification(
    flags: list[str],
    code: int,
    status: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(verification, "verify", lambda _, report: report("solvable"))
    monkeypatch.setattr(verification, "verify_tricks", lambda _, report: report("weak", "note"))
    assert main(["learn", "verify", "overlay", *flags]) == code
    assert capsys.readouterr().out == f"overlay\n  ok    solvable\n  {status}  weak\n"


def test_hints_come_one_by_one(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Progress("mine.yaml", EXAMPLE).save("lesson")
    assert main(["learn", "hint"]) == 0
    assert "Hint 2" not in capsys.readouterr().out
    for _ in range(2):
        assert main(["learn", "hint"]) == 0
        assert "Hint 2 of 2: Run `podwire trace --name lesson client" in capsys.readouterr().out


def test_a_lesson_in_progress_is_kept(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Progress("mine.yaml", EXAMPLE).save("lesson")
    assert main(["learn", "dns"]) == 2
    assert "mine.yaml is in progress" in capsys.readouterr().err


@pytest.mark.parametrize("word", ["overlay", "check", "restart", "stop"])
def test_another_cluster_of_the_same_name_is_left_alone(directory: Path, word: str) -> None:
    (directory / "cluster.json").write_text("{}")
    assert main(["learn", word]) == 2
    assert [path.name for path in directory.iterdir()] == ["cluster.json"]
