"""Lesson files, and the actions of ``podwire learn`` that need no running cluster."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cli.main import main
from podwire.emulator.learn import catalog, text
from podwire.emulator.learn.lesson import parse
from podwire.emulator.learn.progress import Progress
from tests.support.lessons import EXAMPLE, PAGE, example_with

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    (tmp_path / "lesson").mkdir()
    return tmp_path / "lesson"


def test_every_built_in_lesson_is_listed_and_documented() -> None:
    assert {*catalog.DIRECTORY.iterdir()} == {*catalog.FILES.values()}
    names = "overlay services dns policies bgp gossip mtu conntrack uplink interface ipv6"
    assert " ".join(catalog.NAMES) == names
    for name in catalog.NAMES:
        lesson = parse(catalog.read_source(name), name)
        assert f"| `{name}` | {lesson.title} |" in PAGE.read_text()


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
        ({"settle": "1h"}, "settle: must be at most 300s"),
        ({"fault": [{"run": "true"}]}, "fault[0]: expected 'node' with 'run'"),
        ({"fault": [{"node": "host", "run": "true"}]}, "fault[0].node: 'host' is not one of node"),
        ({"fault": [{"pod": "a/b/c", "run": "true"}]}, "fault[0].pod: expected NAME or"),
        ({"setup": [{"apply": "web.yaml"}]}, "setup[0].apply: expected Kubernetes objects"),
        ({"setup": [{"apply": "kind: Pod", "run": "x"}]}, "setup[0]: apply cannot be combined"),
        ({"shortcuts": [{"kubectl": "x"}]}, "shortcuts[0]: expected a list"),
        ({"cluster": {"images": {"source": "local"}}}, "cluster.images: unknown field"),
        ({"cluster": {"nodes": [{"ports": ["8080:30080"]}]}}, "cluster.nodes: expected a number"),
        ({"cluster": {"network": {"type": "calico"}}}, "cluster.network: expected a string"),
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


def test_hints_come_one_by_one(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Progress("mine.yaml", EXAMPLE).save("lesson")
    assert main(["learn", "hint"]) == 0
    assert "Hint 2" not in capsys.readouterr().out
    for _ in range(2):
        assert main(["learn", "hint"]) == 0
        assert 'Hint 2 of 2: Run "podwire trace --name lesson client' in capsys.readouterr().out


def test_a_lesson_in_progress_is_kept(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Progress("mine.yaml", EXAMPLE).save("lesson")
    assert main(["learn", "dns"]) == 2
    assert "mine.yaml is in progress" in capsys.readouterr().err


@pytest.mark.parametrize("word", ["overlay", "check", "restart", "stop"])
def test_another_cluster_of_the_same_name_is_left_alone(directory: Path, word: str) -> None:
    (directory / "cluster.json").write_text("{}")
    assert main(["learn", word]) == 2
    assert [path.name for path in directory.iterdir()] == ["cluster.json"]
