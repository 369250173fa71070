"""The wrappers of the container image, with a Calico cluster of separate processes.

A "container" is an environment with its own socket for the health check.  tests/compose has the
real ones.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from typing import TYPE_CHECKING, Final

import pytest

from podwire import healthcheck
from podwire.emulator.host.own_node import WRAPPERS
from podwire.node_tools import BASHRC
from tests.support.harness import COMMAND_TIMEOUT_S, Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.calico_e2e import cluster_file
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block
from tests.support.typed_terminal import TypedTerminal

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

BASH: Final = shutil.which("bash") or "bash"
ADDRESS_OF_C: Final = "10.10.80.13"
# Prompts for one command; the node's shell would not have the container's variables.
ASK: Final = 'while read -rp "$ " line; do eval "$line"; done'
PCAP_MAGIC: Final = bytes.fromhex("d4c3b2a1")


class Containers:
    """Runs scripts in the containers of the nodes a and c, or in one without a node."""

    def __init__(self, podwire: Podwire) -> None:
        self.podwire = podwire
        self.wrappers = podwire.home / WRAPPERS
        podwire.run([sys.executable, "-m", "podwire.node_tools", "install", str(podwire.home)])

    def health(self, container: str) -> dict[str, str]:
        return {healthcheck.VARIABLE: str(self.podwire.home / f"{container}.health")}

    def env(self, container: str) -> dict[str, str]:
        """The host's ip and iptables are not on this PATH."""
        return {**self.podwire.env, **self.health(container), "PATH": str(self.wrappers)}

    def run(self, container: str, *argv: str, stdin: bytes = b"") -> tuple[int, bytes, str]:
        done = subprocess.run(
            argv,
            env=self.env(container),
            input=stdin,
            capture_output=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        return done.returncode, done.stdout, done.stderr.decode()

    def start(self, container: str, *argv: str) -> subprocess.Popen[bytes]:
        pipe = subprocess.PIPE
        return subprocess.Popen(argv, env=self.env(container), stdin=pipe, stdout=pipe, stderr=pipe)


@pytest.fixture(scope="module")
def containers(home: Path) -> Iterator[Containers]:
    podwire = Podwire(home, name_with_free_block("nt"))
    made, opened = Containers(podwire), Terminals(podwire)
    path = home / "cluster.yaml"
    path.write_text(cluster_file("ac"))
    etcd = f"http://{OWN_PREFIX}.0.51:2379"
    shared = (str(path), "--cluster", podwire.name, "--etcd-endpoints", etcd)
    roles = {
        "etcd": ("etcd", *etcd_flags(home / "etcd", etcd)),
        "controlplane": ("controlplane", *shared),
        **{name: ("node", *shared, "--name", name) for name in "ac"},
    }
    try:
        for name, argv in roles.items():
            podwire.env |= made.health(name)
            opened.role(name, *argv)
        del podwire.env[healthcheck.VARIABLE]
        wait_for("all components are ready", lambda: is_up(podwire), within_s=60.0)
        yield made
    finally:
        opened.close()


def test_each_container_acts_as_its_own_node(containers: Containers) -> None:
    found = {name: containers.run(name, "ip", "-brief", "address") for name in "ac"}
    assert ADDRESS_OF_C.encode() in found["c"][1]
    assert ADDRESS_OF_C.encode() not in found["a"][1]
    assert [(code, err) for code, _, err in found.values()] == [(0, ""), (0, "")]


def test_an_error_has_the_exit_code_and_the_message_of_the_command(containers: Containers) -> None:
    found = containers.run("a", "ip", "link", "show", "dev", "--help")
    assert found == (1, b"", 'Device "--help" does not exist.\n')


def test_a_command_reads_its_input_and_arguments_stay_text(containers: Containers) -> None:
    rules = b"*filter\n:MINE - [0:0]\nCOMMIT\n"
    assert containers.run("a", "iptables-restore", "--noflush", stdin=rules) == (0, b"", "")
    text = "$(id); `id` * -- $HOME"
    assert containers.run("a", "iptables", "-A", "MINE", "-m", "comment", "--comment", text)[0] == 0
    assert f"/* {text} */".encode() in containers.run("a", "iptables", "-nL", "MINE")[1]


def test_an_argument_that_is_not_text_is_rejected(containers: Containers) -> None:
    found = containers.run("a", "ip", "link", "show", os.fsdecode(b"\xff"))
    assert found == (2, b"", "podwire: ip: an argument is not valid UTF-8: b'\\xff'\n")


def test_a_command_leaves_the_input_that_it_does_not_read(containers: Containers) -> None:
    script = b"ip -brief link show lo\necho next line\n"
    code, out, _ = containers.run("a", BASH, stdin=script)
    assert (code, out.split()[0], out.splitlines()[-1]) == (0, b"lo", b"next line")


def test_a_capture_is_binary_and_ends_when_its_reader_exits(containers: Containers) -> None:
    with (
        containers.start("a", "ping", "-i", "0.2", ADDRESS_OF_C) as ping,
        containers.start("c", "tcpdump", "-i", "any", "-U", "-w", "-", "icmp") as tcpdump,
    ):
        try:
            assert tcpdump.stdout is not None
            assert tcpdump.stdout.read(100).startswith(PCAP_MAGIC)
            tcpdump.stdout.close()
            assert tcpdump.wait(COMMAND_TIMEOUT_S) == 128 + signal.SIGPIPE
            ping.send_signal(signal.SIGINT)
            assert b"ping statistics" in ping.communicate(timeout=COMMAND_TIMEOUT_S)[0]
            assert ping.returncode == 0
        finally:
            ping.kill()
            tcpdump.kill()


def test_commands_use_the_terminal(containers: Containers) -> None:
    env = {**containers.env("a"), "PS1": "container> "}
    with TypedTerminal([BASH, "--norc"], env, prompt="> ") as terminal:
        assert "ping statistics" in terminal.type_until(f"ping {ADDRESS_OF_C}", "bytes from")
        terminal.type("birdc")
        assert terminal.prompt == "bird> "
        assert "Mesh_10_10_80_13" in terminal.type("show protocols")
        terminal.type("quit")
        assert terminal.type("echo $?") == "0\n"
        # Ctrl-C ends the loop, not only its first command.
        loop = "for each in 1 2; do journalctl -f; done; echo $((6 * 7))42"
        assert "4242" not in terminal.type_until(loop, r"(?i)felix|bird|kubelet")


def test_a_command_of_another_network_is_not_found(containers: Containers) -> None:
    code, _, err = containers.run("a", "serf", "members")
    assert code == 127
    assert "serf: not found" in err


def test_without_a_node_the_command_says_what_to_do(containers: Containers) -> None:
    code, out, err = containers.run("etcd", "ip", "route", "a b")
    assert (code, out) == (127, b"")
    assert err.endswith("  podwire exec NODE -- ip route 'a b'\n")


def test_a_node_that_is_starting_says_what_to_do(containers: Containers) -> None:
    (record,) = containers.health("starting").values()
    with open(f"{record}.node", "w") as file:
        file.write(f"{containers.podwire.name} b")
    code, _, err = containers.run("starting", "ip", "route")
    assert code == 2
    assert "the log of this container" in err


def test_etcdctl_needs_no_endpoints(containers: Containers) -> None:
    code, out, err = containers.run("a", "etcdctl", "get", "--prefix", "--keys-only", "/registry")
    assert (code, err) == (0, "")
    assert b"/default\n" in out


def test_kubectl_uses_the_cluster_and_the_files_of_the_container(containers: Containers) -> None:
    file = containers.podwire.home / "namespace.yaml"
    file.write_text("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
    found = containers.run("a", "kubectl", "apply", "-f", str(file))
    assert found == (0, b"namespace/shop created\n", "")
    assert containers.run("a", "kubectl", "get", "namespace", "other")[0] == 1


def test_an_interactive_bash_is_the_shell_of_the_node(containers: Containers) -> None:
    bash = [BASH, "--rcfile", str(containers.podwire.home / BASHRC)]
    with TypedTerminal(bash, containers.env("c")) as terminal:
        assert terminal.type("hostname; cat /proc/sys/net/ipv4/ip_forward") == "c\n1\n"
        assert "is healthy" in terminal.type("etcdctl endpoint health")
        assert terminal.type("kubectl get node a -o name") == "node/a\n"


@pytest.mark.parametrize(
    ("container", "arguments"),
    [("etcd", ()), ("a", ("-ic", ASK)), ("a", ("-c", ASK)), ("a", ("-i", "SCRIPT"))],
    ids=["without a node", "-ic", "-c", "script"],
)
def test_any_other_bash_is_that_of_the_container(
    containers: Containers, container: str, arguments: tuple[str, ...]
) -> None:
    home = containers.podwire.home
    (home / "ask.sh").write_text(ASK)
    words = [str(home / "ask.sh") if each == "SCRIPT" else each for each in arguments]
    bash = [BASH, "--rcfile", str(home / BASHRC), *words]
    with TypedTerminal(bash, {**containers.env(container), "MINE": "mine"}) as terminal:
        assert terminal.type('echo "$MINE"').endswith("mine\n")


def test_the_programs_that_podwire_starts_do_not_find_the_wrappers(containers: Containers) -> None:
    kubectl = containers.podwire.home / "real" / "kubectl"
    kubectl.parent.mkdir()
    kubectl.write_text('#!/bin/sh\necho "$PATH"\n')
    kubectl.chmod(0o755)
    path = os.pathsep.join((str(kubectl.parent), str(containers.wrappers)))
    command = (sys.executable, "-m", "podwire", "kubectl", "--name", containers.podwire.name, "get")
    found = containers.run("a", "/usr/bin/env", f"PATH={path}", *command)
    assert found[:2] == (0, f"{kubectl.parent}\n".encode())
