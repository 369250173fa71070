"""Captures and traces show what really happened to a packet at each hop."""

from __future__ import annotations

import fcntl
import json
import os
import pty
import re
import select
import shutil
import subprocess
import sys
import termios
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.net import tshark
from tests.support.net.taps import capture_command, captures, decoded, hops

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

CLIENT, SERVER = "node-0", "node-1"
ONE = """
apiVersion: v1
kind: Service
metadata: {name: one}
spec:
  type: NodePort
  selector: {only: one}
  ports: [{port: 80, nodePort: 31090}]
---
apiVersion: v1
kind: Service
metadata: {name: nobody}
spec:
  selector: {app: nobody}
  ports: [{port: 80}]
"""


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    """Three nodes without any capability, also where the tests are root's."""
    if shutil.which("kubectl", path=f"{Path(sys.executable).parent}:{os.environ['PATH']}") is None:
        pytest.skip("kubectl is not installed")
    podwire = Podwire(home, f"o{os.getpid()}")
    powerless = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs"]
    prefix = powerless if os.geteuid() == 0 and shutil.which("setpriv") is not None else []
    command = [sys.executable, "-m", "podwire.cli.main", "up", "--name", podwire.name]
    podwire.run([*prefix, *command, "--nodes", "3", "--detach"])
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
    yield podwire
    podwire.podwire("down")


@pytest.fixture(scope="module")
def web(cluster: Podwire) -> dict[str, dict[str, Any]]:
    """An nginx pod on each node, by node name; service one leads to the one on SERVER."""
    cluster.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    pods = {pod["spec"]["nodeName"]: pod for pod in cluster.get("pods", "-l", "app=web")["items"]}
    cluster.kubectl("label", "pod", pods[SERVER]["metadata"]["name"], "only=one")
    cluster.kubectl("apply", "-f", "-", stdin=ONE)
    for node in (CLIENT, SERVER):
        wait_for(
            f"rules of both services on {node}",
            lambda node=node: (
                "default/one ->" in (text := cluster.node(node, "iptables-save").out)
                and "default/nobody has no endpoints" in text
            ),
        )
    return pods


def cluster_ip(cluster: Podwire, service: str) -> str:
    return str(cluster.get("service", service)["spec"]["clusterIP"])


def ip_of(pod: dict[str, Any]) -> str:
    return str(pod["status"]["podIP"])


def name_of(pod: dict[str, Any]) -> str:
    return str(pod["metadata"]["name"])


def veth_of(cluster: Podwire, node: str, pod: dict[str, Any]) -> str:
    """The pod's end in the node: the bridge port that has learned its MAC."""
    cluster.node(node, "ping", "-c", "1", ip_of(pod))
    neighbour = cluster.node(node, "ip", "neigh", "show", ip_of(pod)).out
    mac = neighbour.split("lladdr ")[1].split()[0]
    fdb = cluster.node(node, "bridge", "fdb", "show", "br", "cni0").out
    return next(line.split(" dev ")[1].split()[0] for line in fdb.splitlines() if mac in line)


def test_nodes_need_no_privilege(cluster: Podwire) -> None:
    if os.geteuid() == 0 and shutil.which("setpriv") is None:
        pytest.skip("setpriv is not installed")
    for node in cluster.status()["nodes"]:
        status = Path(f"/proc/{node['pid']}/status").read_text()
        assert re.search(r"^CapEff:\s0+$", status, re.MULTILINE)


def test_each_interface_shows_the_packet_as_it_is_there(
    cluster: Podwire, web: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    if shutil.which("tcpdump") is None:
        pytest.skip("tcpdump is not installed")
    client, server = web[CLIENT], web[SERVER]
    service = cluster_ip(cluster, "one")
    places: dict[str, tuple[str, ...]] = {
        "pod": (CLIENT, "eth0", "--pod", name_of(client)),
        "veth": (CLIENT, veth_of(cluster, CLIENT, client)),
        "cni0": (CLIENT, "cni0"),
        "flannel": (CLIENT, "flannel.1"),
        "eth0": (CLIENT, "eth0"),
        "far-eth0": (SERVER, "eth0"),
        "far-flannel": (SERVER, "flannel.1"),
        "far-cni0": (SERVER, "cni0"),
        "far-pod": (SERVER, "eth0", "--pod", name_of(server)),
    }
    with captures(cluster, places, tmp_path):
        page = cluster.kubectl("exec", name_of(client), "--", "curl", "-s", f"http://{service}/")
        assert "Welcome to nginx!" in page.out

    def syn(place: str) -> tuple[str, str, int]:
        expression = "tcp[tcpflags] & (tcp-syn|tcp-ack) == tcp-syn"
        text = decoded(cluster, tmp_path / f"{place}.pcapng", "-v", expression)
        (seen,) = [hop for hop in hops(text) if hop[0].startswith(ip_of(client))]
        return seen[0].rpartition(".")[0], seen[1], seen[2]

    mine, theirs = ip_of(client), f"{ip_of(server)}.80"
    assert syn("pod") == (mine, f"{service}.80", 64)
    assert syn("veth") == (mine, f"{service}.80", 64)
    # br_netfilter translates at the bridge's port, before the bridge itself has the packet.
    assert syn("cni0") == (mine, theirs, 64)
    assert syn("flannel") == (mine, theirs, 63)
    assert syn("far-flannel") == (mine, theirs, 63)
    assert syn("far-cni0") == (mine, theirs, 62)
    assert syn("far-pod") == (mine, theirs, 62)
    for place in ("eth0", "far-eth0"):
        text = decoded(cluster, tmp_path / f"{place}.pcapng", "-v", "-T", "vxlan", "port 8472")
        seen = hops(text)
        at = next(i for i, hop in enumerate(seen) if hop[0].startswith(mine + "."))
        assert seen[at][1:] == (theirs, 63)
        source, destination, ttl = seen[at - 1]
        assert source.startswith("172.17.4.201.")
        assert (destination, ttl) == ("172.17.4.202.8472", 64)
    # The return path: the server's address, until conntrack restores the Service's.
    reply = "tcp[tcpflags] & (tcp-syn|tcp-ack) == (tcp-syn|tcp-ack)"
    (back,) = hops(decoded(cluster, tmp_path / "far-pod.pcapng", "-v", reply))
    assert (back[0], back[2]) == (theirs, 64)
    (back,) = hops(decoded(cluster, tmp_path / "pod.pcapng", "-v", reply))
    assert (back[0], back[2]) == (f"{service}.80", 62)


def test_a_nodes_own_request_is_seen_after_masquerade(
    cluster: Podwire, web: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    if shutil.which("tcpdump") is None:
        pytest.skip("tcpdump is not installed")
    places = {"flannel": (CLIENT, "flannel.1"), "lo": (CLIENT, "lo")}
    with captures(cluster, places, tmp_path):
        cluster.node(CLIENT, "curl", "-s", f"http://{cluster_ip(cluster, 'one')}/")
        cluster.node(CLIENT, "ping", "-c", "1", "127.0.0.1")
    own = cluster.node(CLIENT, "ip", "addr", "show", "flannel.1").out
    vtep = own.split("inet ")[1].split("/")[0]
    sources = {hop[0] for hop in hops(decoded(cluster, tmp_path / "flannel.pcapng", "-v"))}
    assert {source.rpartition(".")[0] for source in sources} == {vtep, ip_of(web[SERVER])}
    # Both ways over lo: sent, and received.
    seen = decoded(cluster, tmp_path / "lo.pcapng")
    assert seen.count("127.0.0.1 > 127.0.0.1: ICMP echo request") == 2


@tshark.needs_tshark
def test_tshark_decodes_the_tunnel_with_the_printed_options(
    cluster: Podwire, web: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    file = tmp_path / "eth0.pcapng"
    command = capture_command(cluster, CLIENT, "eth0", "-w", str(file))
    with subprocess.Popen(command, env=cluster.env, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stderr.readline().startswith("capturing on")
            options = process.stderr.readline().partition(" with: ")[2].split()
            cluster.node(CLIENT, "curl", "-s", f"http://{ip_of(web[SERVER])}/for-tshark")
            wait_for("the request is captured", lambda: b"/for-tshark" in file.read_bytes())
        finally:
            process.terminate()
            process.communicate(timeout=60)
    assert "vxlan.vni" in tshark.compare(file.read_bytes(), *options)


def test_a_capture_to_stdout_stops_at_the_packet_count(
    cluster: Podwire, web: dict[str, dict[str, Any]]
) -> None:
    if shutil.which("tcpdump") is None:
        pytest.skip("tcpdump is not installed")
    pod = web[CLIENT]
    place = (CLIENT, "eth0", "--pod", name_of(pod), "-w", "-", "-c", "2")
    with subprocess.Popen(
        capture_command(cluster, *place),
        env=cluster.env,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        assert process.stderr is not None
        said_first = f"capturing on eth0 of pod {name_of(pod)}, node-0\n"
        assert process.stderr.readline() == said_first.encode()
        cluster.node(CLIENT, "ping", "-c", "3", "-i", "0.05", ip_of(pod))
        data, said = process.communicate(timeout=60)
    assert (process.returncode, said) == (0, b"2 packets captured\n")
    read = subprocess.run(
        ["tcpdump", "-nr", "-"], input=data, capture_output=True, check=True, timeout=60
    )
    assert len(read.stdout.splitlines()) == 2


@pytest.mark.parametrize(
    ("argv", "complaint"),
    [
        (["node-0", "eth9"], "node-0 has no interface 'eth9' (available: lo, eth0, flannel.1,"),
        (["node-9", "eth0"], "unknown node 'node-9' (available: node-0, node-1, node-2)"),
        (["node-0", "eth0", "--pod", "x"], "no pod 'x' in namespace 'default'"),
        (["node-0", "eth0", "--netns", "x"], "node-0 has no network namespace 'x' (available: "),
        (["node-0", "eth0", "-c", "-1"], "--count must not be negative, got -1"),
    ],
)
def test_an_unknown_capture_location_is_reported_in_one_line(
    cluster: Podwire,
    web: dict[str, dict[str, Any]],
    tmp_path: Path,
    argv: list[str],
    complaint: str,
) -> None:
    file = tmp_path / "x.pcapng"
    done = cluster.podwire("capture", *argv, "-w", str(file), check=False)
    assert done.code == 2
    assert complaint in done.err
    assert done.err.count("\n") == 1
    assert not file.exists()


def test_a_capture_to_a_full_disk_fails_with_a_one_line_error(cluster: Podwire) -> None:
    done = cluster.podwire("capture", "node-0", "eth0", "-w", "/dev/full", check=False)
    assert (done.code, done.err) == (1, "podwire: No space left on device\n")


def test_a_capture_stops_when_its_interface_is_removed(
    cluster: Podwire, web: dict[str, dict[str, Any]], tmp_path: Path
) -> None:
    cluster.kubectl("run", "brief", "--image=nginx")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/brief", "--timeout=60s")
    node = cluster.get("pod", "brief")["spec"]["nodeName"]
    place = (node, "eth0", "--pod", "brief", "-w", str(tmp_path / "x.pcapng"))
    with subprocess.Popen(
        capture_command(cluster, *place), env=cluster.env, stderr=subprocess.PIPE
    ) as process:
        assert process.stderr is not None
        assert process.stderr.readline().startswith(b"capturing on")
        cluster.kubectl("delete", "pod", "brief", "--wait=false")
        _, said = process.communicate(timeout=60)
    assert process.returncode == 1
    assert said.endswith(b"podwire: eth0 of brief was removed\n")


def trace(cluster: Podwire, *argv: str) -> str:
    return cluster.podwire("trace", *argv, check=False).out


def test_a_trace_shows_the_path_of_a_service_connection_and_its_response(
    cluster: Podwire, web: dict[str, dict[str, Any]]
) -> None:
    client, server = web[CLIENT], web[SERVER]
    service = cluster_ip(cluster, "one")
    out = trace(cluster, "-v", name_of(client), "one:80")
    out = out.partition("== connect")[2].partition("== full-size")[0]
    places = [line for line in out.splitlines()[1:] if re.match(r"node-\d", line)]
    near, far = f"{CLIENT}, pod {name_of(client)}", f"{SERVER}, pod {name_of(server)}"
    assert places == [near, CLIENT, SERVER, far, SERVER, CLIENT, near]
    assert f"nat  PREROUTING DNAT {service}:80 → {ip_of(server)}:80" in out
    assert f"DNAT undone: {ip_of(server)}:80 → {service}:80" in out
    assert "encap  flannel.1: vni 1 to 172.17.4.202 port 8472" in out
    assert "decap  flannel.1: vni 1 from 172.17.4.201" in out
    flags = re.findall(r"Flags \[([^]]*)\]", out)
    assert set(flags) == {"S", "S."}
    assert "KUBE-PROXY-FIREWALL" in out
    short = trace(cluster, name_of(client), "one:80")
    assert "KUBE-" not in short
    assert short.splitlines()[-1].startswith(f"Result: response: SYN,ACK; {service}:80 is open")


def test_a_trace_explains_why_a_connection_fails(
    cluster: Podwire, web: dict[str, dict[str, Any]]
) -> None:
    client, server = web[CLIENT], web[SERVER]
    rejected = trace(cluster, name_of(client), "nobody:80")
    assert "# default/nobody has no endpoints\n" in rejected
    assert re.search(r"Result: response: Connection refused.*\nCause: .*app=nobody", rejected)

    closed = trace(cluster, CLIENT, f"{name_of(server)}:81")
    assert f"no TCP socket at {ip_of(server)}:81" in closed
    assert "TCP RST returns" in closed
    assert re.search(rf"\nCause: .*port 81 of pod {name_of(server)}", closed)

    # Nothing rewrites a ping to a ClusterIP, so it leaves for the world and is lost there.
    lost = trace(cluster, "--timeout", "0.3", CLIENT, cluster_ip(cluster, "one"))
    assert "leaves by eth0 for 172.17.4.1" in lost
    assert re.search(r"Result: no response within 0.3 s\nCause: .*ping", lost)

    absent = ip_of(server).rpartition(".")[0] + ".99"
    unanswered = trace(cluster, "--timeout", "0.3", CLIENT, f"{absent}:80")
    assert f"no ARP reply from {absent} on cni0" in unanswered
    assert f"o pod has the address {absent}" in unanswered

    udp = trace(cluster, "--udp", CLIENT, f"{name_of(server)}:5353")
    assert "ICMP port unreachable returns" in udp
    assert "Result: response: Connection refused" in udp


def test_a_trace_shows_masquerading_at_a_node_port_and_in_pings_to_nodes(
    cluster: Podwire, web: dict[str, dict[str, Any]]
) -> None:
    out = trace(cluster, "-v", "node-2", "node-0:31090")
    assert f"nat  PREROUTING DNAT 172.17.4.201:31090 → {ip_of(web[SERVER])}:80" in out
    assert re.search(r"nat  POSTROUTING SNAT 172\.17\.4\.203:\d+ → 10\.2\.\d+\.0:\d+\n", out)
    assert re.search(r"SNAT undone: 10\.2\.\d+\.0:\d+ → 172\.17\.4\.203:\d+\n", out)
    assert "Result: response: SYN,ACK; 172.17.4.201:31090 is open" in out
    # flannel masquerades what leaves the pods' network, and so the echo's identifier.
    ping = trace(cluster, "-v", name_of(web[CLIENT]), SERVER)
    assert re.search(rf"SNAT {ip_of(web[CLIENT])} id \d+ → 172\.17\.4\.201 id \d+\n", ping)
    assert "Result: response: echo reply from 172.17.4.202, ttl 63" in ping


def test_a_trace_as_json_has_every_step(cluster: Podwire, web: dict[str, dict[str, Any]]) -> None:
    server = web[SERVER]
    told = json.loads(trace(cluster, "-o", "json", CLIENT, name_of(server)))
    assert told["probe"]["kind"] == "icmp"
    assert told["answer"]["ok"]
    stages = {step["stage"] for step in told["steps"]}
    assert stages >= {"device", "hook", "route", "neigh", "fdb", "encap", "decap", "deliver"}
    inside = [step for step in told["steps"] if step["pod"]]
    assert {(step["node"], step["pod"]) for step in inside} == {(SERVER, name_of(server))}
    ttls = [step["ttl"] for step in inside if "request" in step["packet"]]
    assert set(ttls) == {63}


def test_a_node_s_command_reads_what_it_is_given(cluster: Podwire) -> None:
    command = [sys.executable, "-m", "podwire.cli.main", "exec", "--name", cluster.name]

    def run(*argv: str, stdin: str | None = None) -> tuple[int, str]:
        done = cluster.run([*command, *argv], stdin=stdin, check=False)
        return done.code, done.out

    # Without -i there is no input, and the command does not wait for any.
    assert run(CLIENT, "--", "cat", stdin="lost\n") == (0, "")
    text = "".join(f"line {number}\n" for number in range(100_000))
    assert run("-i", CLIENT, "--", "wc", "-c", stdin=text) == (0, f"{len(text)}\n")
    rules = cluster.node(CLIENT, "iptables-save", "-t", "filter").out
    assert run("-i", CLIENT, "--", "iptables-restore", stdin=rules) == (0, "")
    # Input that a command does not read is not sent indefinitely.
    with open("/dev/zero", "rb") as endless:
        done = subprocess.run(
            [*command, "-i", CLIENT, "--", "sh", "-c", "head -c 2; sleep 0.5; echo done"],
            env=cluster.env,
            stdin=endless,
            capture_output=True,
            timeout=30,
            check=False,
        )
    assert (done.returncode, done.stdout) == (0, b"\0\0done\n")


def test_a_script_in_the_shell_s_input_runs_without_prompts(cluster: Podwire) -> None:
    command = [
        sys.executable,
        "-m",
        "podwire.cli.main",
        "shell",
        "--name",
        cluster.name,
        CLIENT,
    ]
    done = cluster.run(command, stdin="echo one\n\ncat\nfalse\n", check=False)
    assert (done.code, done.out, done.err) == (1, "one\n", "")
    done = cluster.run(command, stdin="exit\necho never\n", check=False)
    assert (done.code, done.out, done.err) == (0, "", "")
    done = cluster.run(["sh", "-c", 'exec "$@" <&-', "sh", *command], check=False)
    assert (done.code, done.out, done.err) == (0, "", "")


def test_ctrl_c_interrupts_the_command_but_not_the_shell(cluster: Podwire) -> None:
    command = [
        sys.executable,
        "-m",
        "podwire.cli.main",
        "shell",
        "--name",
        cluster.name,
        CLIENT,
    ]
    ours, theirs = pty.openpty()
    shown = ""

    def until(text: str) -> None:
        nonlocal shown
        while text not in shown:
            assert select.select([ours], [], [], 20)[0], f"{text!r} is not in {shown!r}"
            shown += os.read(ours, 4096).decode()
        shown = shown.partition(text)[2]

    with subprocess.Popen(
        command,
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        env=cluster.env,
        start_new_session=True,
        preexec_fn=lambda: fcntl.ioctl(theirs, termios.TIOCSCTTY, 0),
    ) as shell:
        os.close(theirs)
        until(f"root@{CLIENT}:/# ")
        os.write(ours, b"ping 127.0.0.1\n")
        until("64 bytes from 127.0.0.1")
        os.write(ours, b"\x03")
        until("packets transmitted")
        until(f"root@{CLIENT}:/# ")
        # Typed input goes to the command that reads it, and Ctrl-C interrupts that command.
        os.write(ours, b"grep -n e\n")
        until("grep -n e\r\n")
        os.write(ours, b"typed\n")
        until("1:typed\r\n")
        os.write(ours, b"\x03")
        until(f"root@{CLIENT}:/# ")
        # It is one shell, which waits for the rest of an unfinished command and discards it at
        # Ctrl-C.
        for line in (b"cd /etc; N=40\n", b'echo "never\n', b"\x03", b"for i in 2; do\n"):
            os.write(ours, line)
            until("> " if line.endswith((b"never\n", b"do\n")) else f"root@{CLIENT}:/etc# ")
        os.write(ours, b"echo still $((N + i)); done\n")
        until("still 42")
        until(f"root@{CLIENT}:/etc# ")
        os.write(ours, b"exit 4\n")
        assert shell.wait(20) == 4
    os.close(ours)
