"""The components started one by one, in separate terminals."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import Done, Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import (
    STOP_WITHIN_S,
    Terminals,
    etcd_flags,
    is_up,
    name_with_free_block,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

WELCOME = "<title>Welcome to nginx!</title>"


@pytest.fixture(scope="module")
def terminals(home: Path) -> Iterator[Terminals]:
    """etcd, control plane and two nodes; the nodes were started first."""
    if shutil.which("kubectl", path=f"{Path(sys.executable).parent}:{os.environ['PATH']}") is None:
        pytest.skip("kubectl is not installed")
    podwire = Podwire(home, name_with_free_block("s"))
    opened = Terminals(podwire)
    etcd = f"http://{OWN_PREFIX}.0.51:2379"
    shared = ("--cluster", podwire.name, "--etcd-endpoints", etcd)
    try:
        opened.role("node-0", "node", "--name", "node-0", *shared)
        # These execute themselves again after a crash, which a preloaded process could not report.
        command = (sys.executable, "-m", "podwire")
        opened.open("node-1", *command, "node", "--name", "node-1", *shared)
        opened.open("controlplane", *command, "controlplane", *shared)
        opened.open("etcd", *command, "etcd", *etcd_flags(home / "etcd", etcd))
        podwire.env["KUBECONFIG"] = str(home / podwire.name / "kubeconfig")
        wait_for("all roles are ready", lambda: is_up(podwire))
        yield opened
    finally:
        opened.close()


def web(podwire: Podwire) -> list[dict[str, Any]]:
    """Start two nginx pods behind a NodePort, one per node."""
    podwire.kubectl("create", "deployment", "web", "--image=nginx:1.7.9", "--replicas=2")
    podwire.kubectl("expose", "deployment", "web", "--port=80", "--type=NodePort")
    podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    pods: list[dict[str, Any]] = podwire.get("pods", "-l", "app=web")["items"]
    return sorted(pods, key=lambda pod: pod["spec"]["nodeName"])


def test_components_in_separate_terminals_form_a_cluster(terminals: Terminals) -> None:
    podwire = terminals.podwire
    pods = web(podwire)
    assert [pod["spec"]["nodeName"] for pod in pods] == ["node-0", "node-1"]
    port = podwire.get("service", "web")["spec"]["ports"][0]["nodePort"]
    for node in podwire.status()["nodes"]:
        url = f"http://{node['underlay']}:{port}"
        wait_for(f"{url} answers", lambda url=url: WELCOME in curl(podwire, url).out)
    out = podwire.node("node-0", "ping", "-c", "1", pods[1]["status"]["podIP"]).out
    assert "ttl=63" in out
    inside = podwire.kubectl(
        *("exec", pods[0]["metadata"]["name"], "--"),
        *("curl", "-s", f"http://{pods[1]['status']['podIP']}"),
    )
    assert WELCOME in inside.out
    assert '"GET / HTTP/1.1" 200' in podwire.kubectl("logs", pods[1]["metadata"]["name"]).out


def curl(podwire: Podwire, url: str) -> Done:
    return podwire.run(["curl", "-sS", "-m", "2", url], check=False)


def test_status_is_assembled_from_the_components(terminals: Terminals) -> None:
    podwire = terminals.podwire
    status = podwire.status()
    pids = {name: process.pid for name, process in terminals.running.items()}
    assert status["supervisor"] is None
    assert status["controlplane"]["pid"] == pids["controlplane"]
    assert status["controlplane"]["server"].endswith(".0.101:6443")
    assert status["etcd"]["endpoints"] == [f"http://{OWN_PREFIX}.0.51:2379"]
    found = [(node["name"], node["ip"], node["pid"], node["ready"]) for node in status["nodes"]]
    assert found == [
        ("node-0", "172.17.4.201", pids["node-0"], True),
        ("node-1", "172.17.4.202", pids["node-1"], True),
    ]
    table = podwire.podwire("status").out
    assert re.search(r"node-1 +172\.17\.4\.202 ", table)
    assert podwire.podwire("status", "node-0").code == 0


def test_trace_and_capture_work_without_a_supervisor(terminals: Terminals) -> None:
    podwire = terminals.podwire
    traced = podwire.podwire("trace", "node-0", "node-1").out
    assert "response: echo reply from 172.17.4.202" in traced
    file = podwire.home / "eth0.pcapng"
    terminals.role(
        "capture",
        *("capture", "--name", podwire.name, "node-1", "eth0"),
        *("-c", "2", "-w", str(file)),
    )
    wait_for(
        "the capture listens", lambda: "capturing on" in terminals.screen("capture").read_text()
    )
    podwire.node("node-0", "ping", "-c", "1", "172.17.4.202")
    assert terminals.running.pop("capture").wait(STOP_WITHIN_S) == 0
    assert file.read_bytes()[:4] == b"\x0a\x0d\x0d\x0a"


def test_links_are_cut_and_healed_without_a_supervisor(terminals: Terminals) -> None:
    podwire = terminals.podwire
    ping = ("ping", "-c", "1", "172.17.4.202")
    # This also resolves the address; an ARP lookup that began during the cut could fail after it.
    assert podwire.node("node-0", *ping).code == 0
    podwire.podwire("cut", "node-0", "node-1")
    podwire.kubectl("create", "configmap", "noted")
    podwire.node("node-1", "ip", "route", "add", "blackhole", "192.0.2.1")
    changes = podwire.podwire("changes")
    assert re.search(r"ConfigMap noted +created\n.* node-1 +ip route add", changes.out)
    assert changes.err == "A fault was injected at an unknown time: node-0 ↔ node-1 is cut.\n"
    assert podwire.node("node-0", *ping, "-W", "1", check=False).code == 1
    shown = podwire.podwire("status").out
    assert re.search(r"node-0 ↔ node-1 is cut .*\n  It has matched 1 of your packets.\n", shown)
    remedy = f"podwire heal --name {podwire.name} node-0 node-1"
    assert remedy in podwire.podwire("diagnose", check=False).out
    healed = podwire.podwire("heal").out
    assert re.fullmatch(r"healed: node-0 ↔ node-1 is cut; it matched \d+ of your packets\n", healed)
    assert podwire.node("node-0", *ping).code == 0


def test_components_fail_and_recover_in_their_terminals(terminals: Terminals) -> None:
    podwire = terminals.podwire
    ping = ("ping", "-c", "1", "-W", "0.3", "172.17.4.202")
    for fault, state in (("hang", "hung"), ("poweroff", "powered-off")):
        podwire.podwire(fault, "node-1")
        status = podwire.status()
        assert (status["nodes"][1]["fault"], status["nodes"][1]["ready"]) == (fault, False)
        assert {each["name"]: each["state"] for each in status["topology"]["machines"]}[
            "node-1"
        ] == state
        assert podwire.node("node-0", *ping, check=False).code == 1
        assert f"(podwire {fault})" in terminals.screen("node-1").read_text()
        assert (
            f"'podwire heal --name {podwire.name} node-1' restores it"
            in podwire.podwire("crash", "node-1", check=False).err
        )
        assert podwire.podwire("heal").out == "healed: node-1\n"
        wait_for("node-1 responds", lambda: podwire.node("node-0", *ping, check=False).code == 0)
    podwire.podwire("slow", "node-0", "--delay", "100ms")
    podwire.podwire("crash", "node-1", "controlplane", "etcd")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((f"{OWN_PREFIX}.0.51", 2379))
    status = podwire.status()
    assert status["etcd"]["fault"] == status["controlplane"]["fault"] == "crash"
    assert status["nodes"][0]["pause_s"] == 0.1
    assert len(status["topology"]["faults"]) == 4
    podwire.podwire("heal")
    assert podwire.podwire("status", "etcd", "controlplane", "node-0", "node-1").code == 0
    assert podwire.get("deployment", "web")["spec"]["replicas"] == 2
    assert podwire.status()["etcd"]["pid"] == terminals.running["etcd"].pid
    assert "healed; restarting" in terminals.screen("etcd").read_text()


@pytest.mark.parametrize(
    ("argv", "said"),
    [
        (["logs", "node-0"], "each one logs to its terminal or container"),
        (["down"], "stop each one in its terminal"),
        (["exec", "laptop", "--", "true"], "exists only in clusters started with 'podwire up'"),
        (["exec", "node-9", "--", "true"], "unknown node 'node-9' (available: node-0, node-1)"),
        (
            ["status", "node-9"],
            "unknown component 'node-9' (available: etcd, controlplane, node-0, node-1)",
        ),
    ],
)
def test_subcommands_that_need_a_missing_component_report_it(
    terminals: Terminals, argv: list[str], said: str
) -> None:
    done = terminals.podwire.podwire(*argv, check=False)
    assert done.code == 2
    assert said in done.err
    assert len(done.err.splitlines()) == 1


def test_up_rejects_a_cluster_that_standalone_components_are_running(terminals: Terminals) -> None:
    done = terminals.podwire.podwire("up", "--detach", check=False)
    assert done.code == 2
    assert "is already running" in done.err
    assert is_up(terminals.podwire)


def test_each_terminal_logs_the_events_of_its_component(terminals: Terminals) -> None:
    podwire = terminals.podwire
    placed = '{"spec": {"nodeName": "node-1"}}'
    podwire.kubectl("run", "told", "--image=nginx", f"--overrides={placed}")
    podwire.kubectl("wait", "--for=condition=Ready", "pod/told", "--timeout=60s")
    address = podwire.get("pod", "told")["status"]["podIP"]
    podwire.kubectl("delete", "pod", "told")

    def told(name: str, *texts: str) -> None:
        screen = terminals.screen(name)
        for text in texts:
            wait_for(f"{name} tells {text!r}", lambda text=text: text in screen.read_text())

    told("node-1", "node Ready: node-1", f"pod started: default/told at {address}")
    told("node-1", "pod stopped: default/told", "route added: 10.2.")
    told("controlplane", "node Ready: node-0", "node Ready: node-1")


def test_the_remedies_restore_stopped_killed_and_frozen_components(terminals: Terminals) -> None:
    podwire, running = terminals.podwire, terminals.running
    terminals.interrupt("etcd")
    running["node-1"].kill()
    running["node-1"].wait(STOP_WITHIN_S)
    running["controlplane"].send_signal(signal.SIGSTOP)
    findings = json.loads(podwire.podwire("diagnose", "-o", "json", check=False).out)["findings"]
    assert [finding["problem"] for finding in findings] == [
        "etcd is stopped",
        "The API server is frozen (Ctrl-Z or SIGSTOP)",
        "node-1 was killed",
    ]
    commands = {finding["component"]: finding["commands"][0] for finding in findings}
    assert commands["etcd"] in podwire.podwire("status").out
    assert commands["node-1"] in podwire.node("node-1", "true", check=False).err
    assert commands["controlplane"] in podwire.podwire("changes", check=False).err
    podwire.run(["sh", "-c", commands.pop("controlplane")])
    for name, command in commands.items():
        # With "exec", the terminal's process is the component.
        script = command.replace(" && ", " && exec ", 1)
        terminals.open(name, "env", "-u", "PODWIRE_HOME", "sh", "-c", script)
    wait_for("all components are ready", lambda: is_up(podwire))


def test_ctrl_c_stops_each_component_and_leaves_no_socket(terminals: Terminals) -> None:
    podwire = terminals.podwire
    run = podwire.home / podwire.name / "run"
    assert terminals.interrupt("node-1") == 0
    assert sorted(path.name for path in run.iterdir()) == ["controlplane.sock", "node-0.sock"]
    assert [node["name"] for node in podwire.status()["nodes"]] == ["node-0"]
    assert re.search(r"node-1 .* no +0 +stopped", podwire.podwire("status").out)
    assert podwire.podwire("status", "node-1", check=False).code == 1
    report = podwire.podwire("diagnose", check=False).out
    assert "Start node-1 again in a terminal" in report
    assert "kubectl delete node node-1" in report
    assert (
        "Cause:  node-1 is stopped" in podwire.podwire("trace", "node-0", "node-1", check=False).out
    )
    for argv in (("trace", "node-1", "node-0"), ("crash", "node-1"), ("heal", "node-1")):
        assert "node-1 is stopped. Start" in podwire.podwire(*argv, check=False).err
    podwire.kubectl("delete", "node", "node-1")
    assert "node-1" not in podwire.podwire("status").out
    assert terminals.interrupt("controlplane") == 0
    status = podwire.status()
    assert not status["up"]
    assert not status["controlplane"]["ready"]
    assert "node-1" not in [each["name"] for each in status.get("stopped", ())]
    lost = "API server is not responding, retrying: "
    wait_for("node-0 tells of it", lambda: lost in terminals.screen("node-0").read_text())
    assert podwire.podwire("status", "controlplane", check=False).code == 1
    # etcd need not stop last: no component needs another one to shut down.
    assert terminals.interrupt("etcd") == 0
    assert terminals.interrupt("node-0") == 0
    assert list(run.iterdir()) == []
    done = podwire.podwire("status", check=False)
    assert done.code == 2
    assert f"no process of cluster '{podwire.name}' responds" in done.err
    assert re.findall(r"Start (\S+) again", done.err) == ["etcd", "controlplane", "node-0"]
    for name in ("node-0", "node-1", "controlplane", "etcd"):
        screen = terminals.screen(name).read_text()
        assert "Traceback" not in screen
        assert f" I {name}: stopped by SIGINT after " in screen.splitlines()[-1]
    assert "removed its files" in podwire.podwire("down").out
    assert not (podwire.home / podwire.name).exists()
    assert not list(podwire.home.glob(".etcd-*"))


def test_a_node_waits_for_the_control_plane_and_can_be_interrupted(home: Path) -> None:
    podwire = Podwire(home, name_with_free_block("w"))
    opened = Terminals(podwire)
    node = ("node", "--name", "node-0", "--cluster", podwire.name)
    try:
        opened.role("waits", *node)
        screen = opened.screen("waits")
        wait_for("it says what for", lambda: "waiting for the control plane" in screen.read_text())
        assert opened.interrupt("waits") == 0
        opened.role("gives-up", *node, "--wait", "0.1")
        assert opened.running.pop("gives-up").wait(STOP_WITHIN_S) == 2
        last = opened.screen("gives-up").read_text().splitlines()[-1]
        assert "does not exist after 0.1 s; is the control plane running" in last
    finally:
        opened.close()


@pytest.fixture
def lonely(home: Path) -> Iterator[Terminals]:
    """A control plane whose etcd never responds."""
    opened = Terminals(Podwire(home / "one", name_with_free_block("l")))
    opened.podwire.home.mkdir()
    opened.role("controlplane", *alone(opened.podwire))
    run = opened.podwire.home / opened.podwire.name / "run" / "controlplane.sock"
    try:
        wait_for("it serves its control socket", run.exists)
        yield opened
    finally:
        opened.close()
        shutil.rmtree(opened.podwire.home, ignore_errors=True)


def alone(podwire: Podwire) -> tuple[str, ...]:
    nowhere = f"http://{OWN_PREFIX}.0.54:2379"
    return ("controlplane", "--cluster", podwire.name, "--etcd-endpoints", nowhere)


def test_a_cluster_name_in_use_in_another_home_is_rejected_with_a_hint(
    lonely: Terminals, home: Path
) -> None:
    other = Podwire(home / "two", lonely.podwire.name)
    for argv in (alone(other), ("node", "--name", "node-1", *alone(other)[1:])):
        done = other.subcommand(*argv, check=False)
        assert done.code == 2
        assert "is in use by another cluster, perhaps one with the same name in" in done.err
        assert "choose another name with --cluster" in done.err
        assert len(done.err.splitlines()) == 1
    # A whole cluster picks other addresses automatically.
    other.podwire("up", "--nodes", "1", "--detach")
    taken = lonely.podwire.status()["controlplane"]["underlay"]
    assert other.status()["controlplane"]["underlay"] != taken
    other.podwire("down")


def test_a_second_control_plane_does_not_take_the_socket_of_the_first(
    lonely: Terminals,
) -> None:
    podwire = lonely.podwire
    done = podwire.subcommand(*alone(podwire), check=False)
    assert done.code == 2
    assert (
        "another process is listening on this socket; is this component already running?"
        in done.err
    )
    assert podwire.status()["controlplane"]["pid"] == lonely.running["controlplane"].pid


def test_a_component_exits_when_its_home_is_removed(home: Path) -> None:
    podwire = Podwire(home / "removed", name_with_free_block("h"))
    opened = Terminals(Podwire(home, podwire.name))
    opened.podwire.env = podwire.env
    opened.role("orphan", "node", "--name", "node-0", "--cluster", podwire.name)
    screen = opened.screen("orphan")
    try:
        wait_for("it runs", lambda: "waiting for the control plane" in screen.read_text())
        shutil.rmtree(podwire.home)
        assert opened.running["orphan"].wait(STOP_WITHIN_S) == 2
    finally:
        opened.close()
    last = screen.read_text().splitlines()[-1]
    assert last.endswith(
        f"{podwire.home / podwire.name} was removed while this process was running"
    )


def test_a_port_in_use_stops_a_component_with_a_one_line_error(home: Path) -> None:
    opened = Terminals(Podwire(home, name_with_free_block("p")))
    with socket.create_server((f"{OWN_PREFIX}.0.53", 0)) as taken:
        url = f"http://{OWN_PREFIX}.0.53:{taken.getsockname()[1]}"
        opened.role("etcd", *("etcd", *etcd_flags(home / "never", url)))
        assert opened.running.pop("etcd").wait(STOP_WITHIN_S) == 2
    (line,) = opened.screen("etcd").read_text().splitlines()
    assert "cannot listen on" in line


def test_a_real_etcd_in_the_first_terminal_serves_as_well(home: Path) -> None:
    program = os.environ.get("PODWIRE_TEST_ETCD") or shutil.which("etcd")
    if program is None or not Path(program).exists():
        pytest.skip("PODWIRE_TEST_ETCD is not set and etcd is not installed")
    podwire = Podwire(home, name_with_free_block("r"))
    opened = Terminals(podwire)
    url, peers = f"http://{OWN_PREFIX}.0.52:2379", f"http://{OWN_PREFIX}.0.52:2380"
    shared = ("--cluster", podwire.name, "--etcd-endpoints", url)
    try:
        opened.open(
            "real-etcd",
            *(program, *etcd_flags(home / "real-etcd", url)),
            *("--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers),
            *("--initial-cluster", f"default={peers}"),
        )
        opened.role("controlplane", "controlplane", *shared)
        opened.role("node-0", "node", "--name", "node-0", *shared)
        # A node the cluster file does not know.
        place = ("--ip", "172.17.4.250", "--underlay", f"{OWN_PREFIX}.1.250")
        opened.role("extra", "node", "--name", "extra", *place, *shared)
        podwire.env["KUBECONFIG"] = str(home / podwire.name / "kubeconfig")
        wait_for("all roles are ready", lambda: is_up(podwire))
        assert "ttl=64" in podwire.node("node-0", "ping", "-c", "1", "172.17.4.250").out
        podwire.kubectl("create", "deployment", "web", "--image=nginx:1.7.9", "--replicas=2")
        podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
        for name in ("extra", "node-0", "controlplane"):
            assert opened.interrupt(name) == 0
    finally:
        opened.close()
