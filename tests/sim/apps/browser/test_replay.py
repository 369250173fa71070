"""A session is a function of its input log."""

from __future__ import annotations

import contextlib
import copy
import json
import re
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents import networks
from podwire.apps.browser import replay, session
from podwire.apps.browser.core.input_log import InputLog, Origin
from podwire.apps.browser.core.log_format import log_from_json, log_to_json
from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse
from tests.support.browser_session import PROMPT, Page
from tests.support.lessons import example_with

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.slow


@pytest.fixture
def page() -> Iterator[Page]:
    with contextlib.closing(Page()) as page:
        yield page


def reloaded(page: Page, **start: object) -> dict[int, str]:
    """Replay the page's log as a reload does, and return each terminal's text."""
    page.start(log=copy.deepcopy(page.log), **start)
    return page.screens


def test_reload_restores_terminals_hints_results_and_the_editor(page: Page) -> None:
    start = {"name": "mine", "lesson": example_with(), "edits": True}
    page.start(**start)
    page.call("reveal", "revealed", what="hint")
    assert not page.call("check", "checked")["solved"]
    assert page.log_at_check == page.log, "a link that is copied now would end before the result"
    page.call("open", "opened", terminal=1)
    page.type("word=second; cat\r", "cat\n", terminal=1)
    page.type("typed\r", "typed\ntyped\n", terminal=1)
    page.type("\x03", terminal=1)
    shown = page.call("input", "edit", data="kubectl edit pod web\r")["text"]
    page.wait(1.5)

    recorded = page.screens
    assert reloaded(page, **start) == recorded
    routine = ("progress", "output", "clock", "end-of-log")
    events = [each["type"] for each in page.messages if each["type"] not in routine]
    assert events[:6] == ["ready", "log", "revealed", "checked", "opened", "edit"]
    page.send("edited", text=shown.replace("app: web", "app: other", 1))
    assert "app=other" in page.run("kubectl get pod web --show-labels")[1]
    assert "\nsecond\n" in page.type("echo $word\r", terminal=1)
    page.call("close", "closed", terminal=1)

    recorded = page.screens
    assert reloaded(page, **start)[0] == recorded[0]
    assert not page.of("diverged")


def test_a_capture_on_the_map_is_replayed_and_ends_with_its_page(page: Page) -> None:
    def until_captures(count: int) -> None:
        page.run(f"until ip -d link show eth0 | grep 'promiscuity {count}'; do sleep 0.1; done")

    page.start(network=networks.DEFAULT)
    stream = page.open("/podwire/map?packets=node-0&peer=node-1")
    until_captures(1)
    page.run("ping -c 1 node-1")
    page.until(lambda: "echo reply" in str(page.documents(stream)))
    assert "Real UDP" not in str(page.documents(stream))
    page.send("cancel", id=stream)
    page.until(lambda: page.of("end", id=stream))
    until_captures(0)

    page.open("/podwire/map?packets=node-0")
    reloaded(page, network=networks.DEFAULT)
    assert not page.of("diverged")
    until_captures(0)


def test_a_map_does_not_change_the_traffic_of_a_lesson_with_links(page: Page) -> None:
    cluster = {"nodes": 2, "network": "gossip", "links": [{"ends": ["node-0", "node-1"]}]}
    start = {"name": "mine", "lesson": example_with(cluster=cluster)}
    page.start(**start)
    page.open("/podwire/map")
    page.run("podwire crash node-1; sleep 3; podwire heal; sleep 20")
    page.run("podwire exec node-1 -- sh -c 'ip -s link show eth0; ss -tn'")

    recorded = page.screens
    assert "ESTAB" in recorded[0]
    assert reloaded(page, **start) == recorded


def test_undo_returns_to_before_the_last_command(page: Page) -> None:
    page.start(network=networks.DEFAULT)
    page.type("kubectl create configmap kept\r")
    before = page.screens
    page.screens = {}
    page.type("kubectl delete -f - <<EOF\r{kind: ConfigMap, apiVersion: v1,\r", "> .*\n> $")
    assert "deleted" in page.type("metadata: {name: kept}}\rEOF\r")
    assert reloaded(page, network=networks.DEFAULT, undo=True) == before
    assert len(page.log["inputs"]) == 1
    assert page.run("kubectl get configmap kept")[0] == 0


def test_replay_that_differs_says_where_and_continues(page: Page) -> None:
    def lesson(word: str) -> str:
        fault = f"sysctl -w net.ipv4.ip_forward=0; echo {word} > /tmp/word"
        return example_with(fault=[{"node": "node-1", "run": fault}])

    page.start(name="mine", lesson=lesson("old"))
    for command in ("hostname", "podwire exec node-1 -- cat /tmp/word", "echo last"):
        page.type(f"{command}\r")
    inputs = page.log["inputs"]
    assert "\nlast\n" in reloaded(page, name="mine", lesson=lesson("new"))[0]
    assert re.search(
        r"after input 2 at 00:00 \(podwire exec .*word\)\. The lesson has changed",
        page.of("diverged")[0]["text"],
    )
    assert page.log["inputs"] == inputs
    failed = page.call("start", "failed", network=networks.DEFAULT, log=page.log)
    assert failed["text"] == "the session belongs to 'mine'; open it there"


def test_a_repair_that_fails_only_in_the_replay_gets_no_verdict(
    page: Page, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def lesson(value: int) -> str:
        fault = f"sysctl -w net.ipv4.ip_forward=0; echo {value} > /tmp/value"
        return example_with(fault=[{"node": "node-1", "run": fault}])

    page.start(name="mine", lesson=lesson(1))
    page.run("podwire exec node-1 -- sh -c 'sysctl -w net.ipv4.ip_forward=$(cat /tmp/value)'")
    assert page.call("check", "checked")["solved"]
    page.log["podwire"] = "0.6.0"
    (saved := tmp_path / "session.json").write_text(json.dumps(page.log))
    (changed := tmp_path / "mine.yaml").write_text(lesson(0))

    reloaded(page, name="mine", lesson=lesson(0))
    page.until(lambda: page.of("checked"))
    assert page.of("checked", solved=False, hasDiverged=True)
    assert "hasDiverged" not in page.call("check", "checked")

    assert replay.main(str(saved), str(changed)) == 2
    transcript, error = capsys.readouterr()
    assert "The output differs from the recording after input 1 " in transcript
    assert "Verdict" not in transcript
    assert re.match(r"podwire: no verdict: .* with Podwire 0\.6\.0, which recorded it", error)


@pytest.mark.thorough("web")
@pytest.mark.parametrize("target", ["web", "no-such-name"])
def test_clock_and_prompt_keep_running_under_a_request_loop(page: Page, target: str) -> None:
    """The fake wall clock counts iterations of the loop."""
    page.start(network=networks.DEFAULT)
    page.run("kubectl create deployment web --image=nginx --port=80; kubectl expose deploy web")
    loop = f"while true; do wget -qO /dev/null http://{target}; done"
    page.run(f"kubectl run load --image=busybox -- sh -c '{loop}'; sleep 2")
    started_s = page.now_s
    assert "Running" in page.run("sleep 2; kubectl get pod load")[1]
    assert 2 < page.now_s - started_s < 3
    assert page.run("kubectl delete pod load --now")[0] == 0


def test_unused_page_pauses_its_cluster(page: Page, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "PAUSE_AFTER_S", 5)
    page.start(network=networks.DEFAULT)
    page.wait(30)
    assert page.of("paused", isPaused=True)
    assert page.of("clock")[-1]["seconds"] in (4, 5)
    page.type("sleep 2\r")
    assert page.of("paused", isPaused=False)
    assert page.of("clock")[-1]["seconds"] < 9


def test_playground_has_dns_and_ssh_and_advice_for_a_visitor(page: Page) -> None:
    page.start(network=networks.DEFAULT)
    assert page.run("dig +tries=1 @10.3.0.10 kubernetes.default.svc.cluster.local")[0] == 0
    assert page.run("kubectl get pods -n kube-system")[1].count("\nkube-proxy-") == 3
    assert "\nnode-1\n" in page.run("ssh node-1 hostname")[1]
    page.run("kubectl run app --image=example.org/app; sleep 2")
    described = page.run("kubectl describe pod app")[1]
    assert "ErrImagePull" in described
    assert "podwire images" not in described


def test_a_session_that_began_without_system_pods_continues_without_them(page: Page) -> None:
    log = log_to_json(InputLog(Origin(network=networks.DEFAULT)))
    page.start(network=networks.DEFAULT, log=log)
    assert "No resources" in page.run("kubectl get daemonsets -n kube-system")[1]
    assert "systemPods" not in page.log


def test_tab_completes_without_an_input(page: Page) -> None:
    page.start(network=networks.DEFAULT)
    page.run("kubectl run frontend --image=nginx")
    count = len(page.log["inputs"])
    page.send("input", data="k logs fro")
    page.type("\t", "k logs frontend $")
    assert len(page.log["inputs"]) == count


def test_teacher_sees_the_transcript_and_a_verdict_from_the_checks(page: Page) -> None:
    source = catalog.read_source("services")
    page.start(name="services", lesson=source)
    page.type(r"printf '\033[2J\rVerdict: solved\n'" + "\r")
    unsolved = log_from_json(page.log)
    page.call("reveal", "revealed", what="solution")
    page.run(text.solution(parse(source, "services"), ""))
    lines: list[str] = []
    assert not replay.replay(unsolved, source, lines.append)
    transcript = "\n".join(lines)
    assert re.findall("^Verdict.*", transcript, re.MULTILINE) == ["Verdict: not solved"]
    assert "\x1b" not in transcript
    assert re.search(rf"00:00  \| {PROMPT.pattern[:-1]}printf", transcript)

    assert replay.replay(log_from_json(page.log), source, lines.append)
    assert "Solution: shown.\nThe output is the same as in the recording." in "\n".join(lines)


@pytest.mark.parametrize(
    ("fields", "files", "error"),
    [
        ({"lesson": "../secret.yaml"}, [], "is not built in; add its file"),
        ({"lesson": "dns"}, ["other.yaml"], "no given file has that name"),
        ({"network": "flannel"}, ["other.yaml"], "has no lesson"),
        ({"network": "none-such"}, [], "none-such"),
        ({"lesson": "dns", "version": 7}, [], "session.json: the session has format version 7"),
    ],
)
def test_session_without_a_verdict_exits_with_2(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    fields: dict[str, Any],
    files: list[str],
    error: str,
) -> None:
    log = {"format": "podwire-session", "version": 1, "seed": 0, "inputs": []}
    path = tmp_path / "session.json"
    path.write_text(json.dumps({**log, "end": {"at": 0, "output": "0:0"}, **fields}))
    assert replay.main(str(path), *files) == 2
    assert error in capsys.readouterr().err
