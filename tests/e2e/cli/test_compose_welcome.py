"""The service ``welcome`` of compose.yaml, against components that are separate processes.

tests/compose/test_welcome.py pastes the printed commands, with a real engine.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
from typing import TYPE_CHECKING, Final
from unittest.mock import AsyncMock

import pytest
import yaml

from podwire import healthcheck
from podwire.cli.lifecycle import compose_welcome
from podwire.cli.lifecycle.compose_welcome import FIXED_NODES
from podwire.emulator.base.errors import PodwireError
from tests.compose.project import readme_commands
from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.paths import ROOT
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block
from tests.support.welcome import MANIFESTS, commands_below, suggested_commands

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

pytestmark = pytest.mark.e2e

COMPOSE: Final = "docker compose"
ETCD: Final = f"http://{OWN_PREFIX}.0.51:2379"
FIRST_COMMANDS: Final = [
    "docker compose -p shop exec ui podwire ui",
    "install -m 600 /dev/null kubeconfig && "
    "docker compose -p shop exec -T controlplane podwire kubeconfig --raw "
    "--server https://127.0.0.1:6443 > kubeconfig",
    "docker compose -p shop run --rm tests",
]


@contextlib.contextmanager
def containers(home: Path) -> Iterator[Terminals]:
    """Run etcd, and stop all components afterwards."""
    name = name_with_free_block(f"w{len(list(home.iterdir()))}-")
    podwire = Podwire(home, name, builtin_kubectl=True)
    podwire.env["PODWIRE_CLUSTER"] = podwire.name
    with contextlib.closing(Terminals(podwire)) as terminals:
        terminals.role("etcd", "etcd", *etcd_flags(home / f"{podwire.name}.etcd", ETCD))
        yield terminals


def start(terminals: Terminals, *options: str, nodes: Sequence[str] = FIXED_NODES) -> None:
    """Start the control plane with ``options``, and the nodes as in their containers."""
    podwire = terminals.podwire
    shared = ("--cluster", podwire.name, "--etcd-endpoints", ETCD)
    terminals.role("controlplane", "controlplane", *options, *shared)
    for node in nodes:
        podwire.env[healthcheck.VARIABLE] = str(podwire.home / f"{podwire.name}.{node}")
        terminals.role(node, "node", "--name", node, *shared)
    del podwire.env[healthcheck.VARIABLE]
    wait_for("all components are ready", lambda: is_up(podwire, len(nodes)))


@contextlib.contextmanager
def components(home: Path, network: str, *added_nodes: str) -> Iterator[Terminals]:
    with containers(home) as terminals:
        start(terminals, "--network", network, nodes=(*FIXED_NODES, *added_nodes))
        wait_for("DNS runs on two nodes", lambda: len(dns_addresses(terminals.podwire)) == 2)
        yield terminals


def dns_addresses(podwire: Podwire) -> dict[str, str]:
    """Return the address of a running DNS pod by its node."""
    pods = json.loads(podwire.kubectl("get", "pods", "-n", "kube-system", "-o", "json").out)
    running = (pod for pod in pods["items"] if pod["status"].get("phase") == "Running")
    return {pod["spec"]["nodeName"]: pod["status"]["podIP"] for pod in running}


def service_command(**variables: str) -> list[str]:
    """Return the service's script up to its endless sleep, with unset variables of Compose."""
    text = re.sub(r"(?<!\$)\$\{\w+:-([^}]*)\}", r"\1", (ROOT / "compose.yaml").read_text())
    service = yaml.safe_load(text.replace("$$", "$"))["services"]["welcome"]
    environment = {**service["environment"], "PODWIRE_COMPOSE_PROJECT": "shop", **variables}
    assignments = [f"{name}={value or ''}" for name, value in environment.items()]
    script = service["command"][0].replace("sleep infinity", "true")
    return ["env", *assignments, *service["entrypoint"], script]


def run_service(podwire: Podwire, **variables: str) -> str:
    done = podwire.run(service_command(**variables), timeout_s=120)
    assert done.err == ""
    return done.out


@contextlib.contextmanager
def running_service(terminals: Terminals) -> Iterator[Callable[[str], str]]:
    """Yield a function that returns the service's output once it has a text."""

    def output_with(text: str) -> str:
        wait_for(f"{text!r} is printed", lambda: text in screen.read_text(), within_s=120.0)
        return screen.read_text()

    screen = terminals.screen("welcome")
    terminals.open("welcome", *service_command())
    try:
        yield output_with
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(terminals.running["welcome"].pid, signal.SIGKILL)


@pytest.mark.thorough("calico", "weave")
@pytest.mark.parametrize(
    ("network", "origin", "tunnel"),
    [
        ("flannel", "from a lease in etcd", "VXLAN  VNI 1"),
        ("calico", "by BGP", "\n  └ IPv4 "),
        ("gossip", "by gossip", "\n  └ IPv4 "),
        ("weave", "share one segment", "└ Ethernet "),
        (str(ROOT / "examples/routing/distance_vector.py"), "has this route", "\n  └ IPv4 "),
    ],
    ids=["flannel", "calico", "gossip", "weave", "file"],
)
def test_the_tour_shows_the_running_cluster(
    home: Path, network: str, origin: str, tunnel: str
) -> None:
    with components(home, network) as terminals:
        podwire = terminals.podwire
        output = run_service(podwire)
        nodes = {node["name"]: node for node in podwire.status()["nodes"]}
        address = dns_addresses(podwire)["kube-1"]
        routes = podwire.node("kube-0", "ip", "route").out.splitlines()
        queries = [each.split()[6:] for each in suggested_commands(output) if "etcdctl" in each]
        keys = "".join(podwire.node("kube-0", *query).out for query in queries)
        mac = podwire.node("kube-1", "cat", "/sys/class/net/flannel.1/address", check=False).out
    tour = output.partition("In another terminal")[0]
    for name, node in nodes.items():
        assert re.search(rf"{name} +udp {node['underlay']}:8472, \S+ +[\d.]+/\d+", tour), tour
    (route,) = re.findall(rf"{origin}:\n  kube-0\$ ip route show \S+\n  (.*)", tour)
    assert route in map(str.strip, routes)
    assert re.search(rf"IPv4  {nodes['kube-0']['ip']} > {nodes['kube-1']['ip']} +# the nodes", tour)
    assert tunnel in tour
    assert re.search(rf"> {address} +# kube-0 to the pod\n +└ ICMP  echo request\n", tour)
    assert f"bytes from {address}" in tour
    if network == "flannel":
        hop, mac = route.split()[2], mac.strip()
        assert f"\n  {hop} lladdr {mac} PERMANENT\n" in tour
        assert f"\n  {mac} dst {nodes['kube-1']['ip']} self permanent\n" in tour
    else:
        assert "FDB" not in tour
    subnet = route.split()[0].replace("/", "-")
    assert subnet in keys if network in ("flannel", "calico") else not queries
    assert len(tour.splitlines()) <= 28
    assert suggested_commands(output)[:3] == FIRST_COMMANDS


def test_the_commands_keep_the_settings_and_show_a_detour(home: Path) -> None:
    with components(home, "gossip", "node-1") as terminals:
        podwire = terminals.podwire
        output = run_service(podwire, container="podman", KEEP_PODWIRE_SHOW="packets, probes")
        *_, calico, _, gossip, cut, trace, heal = suggested_commands(output)
        compose = "podman-compose --profile tests -p shop"
        for network, command in (("calico", calico), ("gossip", gossip)):
            variables = f"PODWIRE_SHOW='packets, probes' PODWIRE_NETWORK={network}"
            assert command == f"{variables} {compose} up -d --scale node=1"

        def paste(command: str) -> str:
            words = shlex.split(command.removeprefix(f"{compose} exec ui podwire "))
            done = podwire.subcommand(*words, check=words[0] != "trace")
            return done.out if done.code == 0 else ""

        (relay,) = {"kube-0", "kube-1", "node-1"} - set(cut.split())
        paste(cut)
        tour = run_service(podwire)
        (next_hop,) = re.findall(r" via (\S+) dev ", tour)
        assert re.search(rf"> {next_hop} +# the nodes: \S+ to {relay}, which relays it", tour), tour
        wait_for("the third node relays", lambda: relay in paste(trace))
        paste(heal)
        wait_for("the detour ends", lambda: relay not in (paste(trace) or relay))


def test_the_tour_waits_for_a_cluster_that_restarts(home: Path) -> None:
    """Only flannel knows the field ``backend``, so no other network could start."""
    (file := home / "host-gw.yaml").write_text("network: {backend: host-gw}\n")
    with containers(home) as terminals:
        start(terminals, str(file))
        for name in (*FIXED_NODES, "controlplane"):
            terminals.interrupt(name)
        with running_service(terminals) as output_with:
            output_with("Waiting for the cluster")
            start(terminals, str(file))
            assert terminals.running["welcome"].wait(120) == 0
            output = output_with("echo request")
    assert "To see why" not in output
    assert "PODWIRE_NETWORK" not in output


@pytest.mark.thorough("flannel-calico")
@pytest.mark.parametrize("sequence", ["flannel", "flannel-calico"])
def test_the_tour_follows_the_steps_that_install_a_network(home: Path, sequence: str) -> None:
    """The range is that of compose.yaml's cluster, so flannel's manifest needs an edit."""
    file = home / "bare.yaml"
    file.write_text("installNetwork: false\nnetwork: {podCIDR: 192.168.0.0/16}\n")

    def paste(output: str, title: str) -> None:
        for command in commands_below(title, output):
            words = shlex.split(command.removeprefix(f"{COMPOSE} -p shop exec ui kubectl "))
            manifest = MANIFESTS.get(words[-1].rpartition("/")[2])
            terminals.podwire.kubectl(*words[:-1], "-" if manifest else words[-1], stdin=manifest)

    with containers(home) as terminals:
        start(terminals, str(file))
        with running_service(terminals) as output_with:
            output = output_with("kube-0 bash")
            assert "Or install calico:" in output
            assert "run --rm tests" not in output
            paste(output, "Install flannel")
            output = output_with("Remove flannel")
            assert "VXLAN  VNI 1" in output
            if "calico" in sequence:
                paste(output, "Remove flannel")
                output = output_with("Remove calico")
                assert "has learned this route by BGP" in output
    assert output.count("Install flannel") == 1
    assert "PODWIRE_NETWORK" not in output


def test_a_broken_cluster_gets_a_message_and_the_commands(
    home: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def welcome() -> str:
        compose_welcome.Welcome(COMPOSE, "https://127.0.0.1:6443", {}).run()
        output = capsys.readouterr().out
        assert suggested_commands(output)[-1].startswith(f"{COMPOSE} exec ui podwire heal ")
        return output

    with components(home, "flannel") as terminals:
        podwire = terminals.podwire
        monkeypatch.setenv("PODWIRE_HOME", str(home))
        monkeypatch.setenv("PODWIRE_CLUSTER", podwire.name)
        assert "VXLAN" in welcome()

        monkeypatch.setattr(compose_welcome, "START_TIMEOUT_S", 0)
        monkeypatch.setattr(compose_welcome, "CONVERGENCE_S", 1)
        podwire.podwire("cut", "kube-0", "kube-1")
        remedy = f"To see why: {COMPOSE} exec ui podwire diagnose"
        assert f"does not reply to a ping from kube-0\n{remedy}" in welcome()
        podwire.podwire("heal")

        podwire.kubectl("scale", "-n", "kube-system", "deploy/coredns", "--replicas=0")
        wait_for("the DNS pods are gone", lambda: not dns_addresses(podwire))
        assert "No packet is shown: that needs a DNS pod" in welcome()

        podwire.kubectl("cordon", "kube-0", "kube-1")
        podwire.kubectl("scale", "-n", "kube-system", "deploy/coredns", "--replicas=1")
        assert f"Cluster DNS is not ready.\n{remedy}" in welcome()

        terminals.interrupt("kube-1")
        assert re.search(r"kube-1 +\(stopped\)", welcome())

        terminals.role("node-1", "node", "--name", "node-1", "--cluster", podwire.name)
        wait_for("the new node is listed", lambda: "node-1" in str(podwire.status()["nodes"]))
        terminals.running["controlplane"].send_signal(signal.SIGKILL)
        terminals.running["controlplane"].wait(60)
        assert re.search(r"The tour ends here: .*controlplane", welcome())

        # The commands do not depend on the nodes that the tour has seen.
        monkeypatch.setattr(compose_welcome, "fetch_status", AsyncMock(side_effect=TimeoutError))
        assert f"PODWIRE_NETWORK=calico {COMPOSE} up -d --scale node=1" in welcome()

        two_lines = AsyncMock(side_effect=PodwireError("first:\n  second\x1b"))
        monkeypatch.setattr(compose_welcome, "fetch_status", two_lines)
        assert "first:\n  second\\x1b\n" in welcome()


def test_the_readme_s_kubeconfig_is_private_although_it_comes_from_a_container(
    tmp_path: Path,
) -> None:
    (file := tmp_path / "kubeconfig").touch()
    file.chmod(0o644)
    recipe, _, _ = readme_commands().partition("export KUBECONFIG")
    subprocess.run(["sh", "-ec", f"docker() {{ echo text; }}\n{recipe}"], cwd=tmp_path, check=True)
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("text\n", 0o600)
