"""The page's messages, on whole clusters."""

from __future__ import annotations

import contextlib
import gc
from typing import TYPE_CHECKING

import pytest

from podwire.agents import networks
from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse
from podwire.cli.virtual_shell.terminal import OUTPUT_CHARS_PER_S
from podwire.emulator.net.stack.kernel import Kernel
from podwire.map import outcomes
from tests.support.browser_session import Page
from tests.support.guide_sections import listing
from tests.support.lessons import example_with

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.slow
MAP, ACTIONS, PROBES = "/podwire/map", "/podwire/actions", "/podwire/probes"


@pytest.fixture
def page() -> Iterator[Page]:
    with contextlib.closing(Page()) as page:
        yield page


@pytest.fixture(scope="module")
def playground() -> Iterator[Page]:
    with contextlib.closing(Page()) as page:
        page.start(network=networks.DEFAULT, edits=True)
        for command in listing("sh", "browser", "The terminal").splitlines():
            assert page.run(command)[0] == 0
        yield page


def test_each_network_starts_and_replaces_the_previous_cluster(page: Page) -> None:
    def kernels() -> int:
        return sum(type(each) is Kernel for each in gc.get_objects())

    gc.collect()
    before = kernels()
    for network in networks.NAMES:
        page.start(network=network)
        assert f"nodes with {network}" in page.output
        assert page.run("kubectl get nodes")[1].count(" Ready") == 3
        page.open(MAP)
        page.type("sleep 100 &\rcat\r", "cat\n")
    page.close()
    assert kernels() == before


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"network": "none-such"}, "none-such"),
        ({"name": "mine", "lesson": "title: x"}, "mine: scenario: missing"),
        (
            {"name": "mine", "lesson": example_with(setup=[{"node": "node-0", "run": "false"}])},
            "setup[0]: exit code 1",
        ),
    ],
)
def test_failed_start_reports_its_cause(page: Page, fields: dict[str, str], error: str) -> None:
    assert error in page.call("start", "ready", "failed", **fields)["text"]


def test_map_and_check_follow_a_repair(page: Page, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only following the flows finds this lesson's fault, which an idle map does rarely."""
    rounds, original = [], outcomes.look
    monkeypatch.setattr(outcomes, "look", lambda *a: rounds.append(0) or original(*a))
    source = catalog.read_source("mtu")
    page.start(name="mtu", lesson=source)
    assert [each["done"] for each in page.of("progress")] == [0, 1, 2]
    stream = page.open(MAP)
    page.until(lambda: page.documents(stream)[-1]["findings"], 10)
    page.wait(10)
    rounds.clear()
    page.wait(30)
    assert not rounds
    page.run(text.solution(parse(source, "mtu"), ""))
    page.until(lambda: not page.documents(stream)[-1]["findings"], 5)
    assert page.call("check", "checked")["solved"]
    page.run("kubectl delete pod client --now")
    checked = page.call("check", "checked")
    assert not checked["solved"]
    assert checked["text"].startswith("FAIL")
    assert "Deleted or replaced: Pod client" in checked["text"]
    assert "use 'kubectl patch'" in page.run("kubectl edit service web")[1]


def test_skip_moves_the_clock_and_the_map_by_a_minute(playground: Page) -> None:
    stream = playground.open(MAP)
    playground.wait(2)
    seconds, now = playground.of("clock")[-1]["seconds"], playground.documents(stream)[0]["now"]
    started = playground.now_s
    playground.call("skip", "skipped")
    assert playground.now_s - started < 10
    assert playground.of("clock")[-1]["seconds"] - seconds in (60, 61)
    playground.until(lambda: any(e["now"] > now + 61 for e in playground.documents(stream)), 1)
    playground.call("cancel", "end", id=stream)


@pytest.mark.parametrize("command", ["yes", "while :; do :; done", "sleep 1000", "cat"])
def test_ctrl_c_interrupts_and_output_is_bounded(playground: Page, command: str) -> None:
    playground.type(f"{command}\r", "\n")
    playground.wait(1)
    assert len(playground.output) < 1.5 * OUTPUT_CHARS_PER_S
    started = playground.now_s
    assert "^C" in playground.type("\x03")
    assert playground.now_s - started < 1.5


def test_ctrl_c_directly_after_a_line_interrupts_it(playground: Page) -> None:
    playground.send("input", data="sleep 1000\r")
    assert "^C" in playground.type("\x03")


@pytest.mark.parametrize("command", ["podwire diagnose", "seq 3 | wc -l"])
def test_ctrl_c_interrupts_a_command_that_takes_no_virtual_time(
    playground: Page, command: str
) -> None:
    playground.send("input", data=f"{command}; echo $((6 * 7))\r")
    assert "42" not in playground.type("\x03")
    assert "\n49\n" in playground.run("sleep 0.1; echo $((7 * 7))")[1]


def test_a_trace_wraps_on_the_screen_but_not_in_a_pipe(playground: Page) -> None:
    def longest_line(command: str) -> int:
        return max(map(len, playground.run(command)[1].partition("(TCP)")[2].splitlines()))

    trace = "podwire trace node-0 10.3.0.10:53"
    assert longest_line(trace) <= 80 < longest_line(f"{trace} | cat")


def test_time_passes_during_a_busy_loop(playground: Page) -> None:
    assert playground.run("timeout 0.2 sh -c 'while :; do :; done'")[0] == 124


def test_exit_and_ctrl_d_start_a_new_shell(playground: Page) -> None:
    for keys in ("exit\r", "\x04"):
        playground.run("word=old")
        playground.type(keys)
        assert "\n[]\n" in playground.run("echo [$word]")[1]


@pytest.mark.parametrize("command", ["kubectl exec -it web -- sh", "podwire shell pod/web"])
def test_ctrl_c_reaches_the_shell_of_a_pod(playground: Page, command: str) -> None:
    playground.type(f"{command}\r", "# $")
    playground.type("echo $((6 * 7)); sleep 1000\r", "42")
    playground.type("\x03", "# $")
    assert "\nweb\n" in playground.type("hostname\r", "# $")
    playground.type("exit\r")


def test_ctrl_c_reaches_the_main_process_of_an_attached_pod(playground: Page) -> None:
    run = "kubectl run -it --rm --image=busybox --restart=Never"
    playground.type(f"{run} shell -- sh\r", "/ # $")
    playground.type("echo $((6 * 7)); sleep 1000\r", "42")
    playground.type("\x03", "/ # $")
    playground.type("exit\r")
    playground.type(f"{run} load -- sh -c 'while sleep 0.1; do echo $((7 * 7)); done'\r", "49")
    assert "deleted" in playground.type("\x03")


def test_second_ctrl_c_leaves_a_pod_that_does_not_respond(playground: Page) -> None:
    playground.type("kubectl exec -it web -- sh\r", "# $")
    assert playground.fetch(ACTIONS, {"verb": "hang", "targets": ["controlplane"]})[0] == 200
    playground.send("input", data="\x03")
    playground.wait(0.5)
    playground.type("\x03")
    assert playground.run("podwire heal")[0] == 0


def test_page_edits_an_object(playground: Page) -> None:
    shown = playground.call("input", "edit", data="kubectl edit pod web\r")["text"]
    playground.send("edited", text=shown.replace("run: web", "run: édité", 1))
    assert "Invalid value" in playground.call("resize", "edit", columns=80)["text"]
    playground.send("edited", text=shown.replace("run: web", "run: edited", 1))
    assert "run=edited" in playground.run("kubectl get pod web --show-labels")[1]


def test_probe_appears_on_the_map(playground: Page) -> None:
    status, probe = playground.fetch(PROBES, {"source": "node-0", "target": "pod/web:80"})
    assert status == 200, probe
    streams = [playground.open(path) for path in (MAP, f"{MAP}?probe={probe['id']}")]
    plain, probed = (playground.documents(each)[0]["scene"] for each in streams)
    assert plain != probed


@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("/api", None, 404),
        (f"{MAP}?probe=gone", None, 404),
        (f"{MAP}?step=x", None, 400),
        (ACTIONS, {"verb": "crash", "targets": ["none-such"]}, 400),
    ],
)
def test_bad_request_gets_a_status(playground: Page, path: str, body: object, status: int) -> None:
    code, document = playground.fetch(path, body)
    assert code == document["code"] == status


def test_terminal_survives_the_faults_of_its_node(page: Page) -> None:
    page.start(network=networks.DEFAULT)
    assert page.run("ip link set eth0 down; kubectl get nodes")[0] == 0
    assert page.fetch(ACTIONS, {"verb": "crash", "targets": ["node-0"]})[0] == 200
    page.until(lambda: "continuing on node-1" in page.output, 2)
    assert "\nnode-1\n" in page.run("hostname")[1]
    assert "all nodes have failed" in page.type("podwire crash node-1 node-2\r")
    assert page.run("podwire heal")[0] == 0
    assert page.run("ping -c 1 node-0")[0] == 0
