"""A running cluster of another version can be listed and stopped, and rejects everything else."""

from __future__ import annotations

import contextlib
import json
import shutil
import sys
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire import Cluster, UsageError
from podwire.emulator.base.version import VERSION
from tests.released.checkout import PRODUCT, THIS, Checkout, export
from tests.support.harness import wait_for
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

RELEASES: Final = {
    "0.1.0": "115fec17",
    "0.2.0": "db2d9a8f",
    "0.3.0": "9278417b",
    "0.4.0": "fefc9292",
    "0.5.0": "49519e7b",
    "0.6.0": "84be28f3",
    "0.7.0": "7a8b8012",
}
NET: Final = f"{OWN_PREFIX}.7"
FIRST, *BETWEEN, LAST = RELEASES
OF_A_RELEASE: Final = f"cluster 'podwire' runs Podwire 0.7.0 or earlier, but this is {VERSION}; "
RESTART: Final = "restart it with 'podwire stop && podwire start'"
COMMANDS: Final = (
    "trace node-0 node-1",
    "cut node-0 node-1",
    "crash node-0",
    "heal",
    "exec node-0 -- true",
    "join node-0 -- true",
    "diagnose",
    "nodes add",
    "kubectl get nodes",
    "ui --no-open",
    "status --watch",
    "start",
    "up --detach",
)
AS_A_LATER_VERSION: Final = """
import runpy
from podwire.emulator.base import version
version.VERSION = "99.0"
runpy.run_module("podwire", run_name="__main__")
"""


@pytest.fixture
def room(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a short path: 0.1.0 rejects a home in which a socket's would be too long."""
    return tmp_path_factory.mktemp("pw")


def status_of(checkout: Checkout) -> Any:
    return json.loads(checkout.podwire("status", "-o", "json"))


def check_status(new: Checkout, message: str, nodes: list[str]) -> None:
    """Check all forms of ``status``, and that each one has the message."""
    table = new.attempt("status")
    assert (table.code, table.err) == (0, f"podwire: warning: {message}\n")
    rows = {line.split()[0]: line.split()[-1] for line in table.out.splitlines() if line}
    assert {rows[name] for name in ("controlplane", *nodes)} == {"yes"}
    status = status_of(new)
    assert (status["up"], status["warnings"][-1]) == (True, message)
    assert [node["name"] for node in status["nodes"]] == nodes
    (entry,) = json.loads(new.podwire("status", "-o", "json", nodes[0]))
    assert entry["name"] == nodes[0]


def check_rejected(new: Checkout, message: str, *commands: str) -> None:
    for command in commands:
        done = new.attempt(*command.split())
        assert (command, done.code, done.err) == (command, 2, f"podwire: {message}\n")


def processes_of(status: Any) -> list[int]:
    return [each["pid"] for each in (status["controlplane"], *status["nodes"])]


# Once its files are gone, any import of the release can fail, and not always in the same way.
@pytest.mark.expected_traceback(r'File "\S+/installed/')
@pytest.mark.thorough(*BETWEEN)
@pytest.mark.parametrize("release", RELEASES)
def test_a_release_is_listed_and_stopped_and_then_resumes(release: str, room: Path) -> None:
    installed = shutil.copytree(export(RELEASES[release]), room / "installed")
    old, new = Checkout(installed, room), Checkout(THIS, room)
    old.podwire("up", "--nodes", "2", "--detach")
    try:
        kubectl = ("kubectl", "--kubeconfig", str(new.home / "podwire/kubeconfig"))
        new.run(*kubectl, "create", "configmap", "kept", "--from-literal=key=value")
        if release != FIRST:  # which had no such Deployment
            new.run(*kubectl, "-n", "kube-system", "rollout", "status", "deployment/coredns")
        before = processes_of(status_of(old))
        # As after an installation, the processes can no longer import their own modules.
        for name in PRODUCT:
            shutil.rmtree(installed / name, ignore_errors=True)

        check_rejected(new, OF_A_RELEASE + RESTART, *COMMANDS)
        check_status(new, OF_A_RELEASE + RESTART, ["node-0", "node-1"])
        assert processes_of(status_of(new)) == before
        assert not (new.home / "podwire/cuts.json").exists()
        assert "node-0" in new.podwire("logs")

        stopped = new.podwire("stop")
        # The first release stored no record of its options.
        assert ("podwire start" in stopped) == (release != FIRST)
        new.podwire(*(("up", "--nodes", "2", "--detach") if release == FIRST else ("start",)))
        assert new.run(*kubectl, "get", "configmap/kept", "-o", "jsonpath={.data.key}") == "value"
        assert "echo reply" in new.podwire("trace", "node-0", "node-1")
    finally:
        new.podwire("down")


@pytest.mark.thorough(*BETWEEN)
@pytest.mark.parametrize("release", RELEASES)
def test_a_release_is_taken_down(release: str, room: Path) -> None:
    old, new = Checkout(export(RELEASES[release]), room), Checkout(THIS, room)
    old.podwire("up", "--nodes", "1", "--detach")
    assert new.podwire("down") == "cluster 'podwire' is down\n"
    assert not (new.home / "podwire").exists()


async def test_a_later_version_is_named_also_to_an_attached_test(
    room: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    new = Checkout(THIS, room)
    message = f"cluster 'podwire' runs Podwire 99.0, but this is {VERSION}; {RESTART}"
    new.run(sys.executable, "-c", AS_A_LATER_VERSION, "up", "--nodes", "2", "--detach")
    try:
        check_rejected(new, message, *COMMANDS)
        check_status(new, message, ["node-0", "node-1"])
        monkeypatch.setenv("PODWIRE_HOME", str(new.home))
        with pytest.raises(UsageError) as raised:
            async with Cluster.attach("podwire"):
                pass
        assert str(raised.value) == message
        new.podwire("stop")
        new.podwire("start")
    finally:
        new.podwire("down")


@pytest.mark.thorough("0.4.0")
@pytest.mark.parametrize("release", ["0.4.0", LAST])
def test_separate_components_are_listed_and_accept_no_other_version(
    release: str, room: Path
) -> None:
    old, new = Checkout(export(RELEASES[release]), room), Checkout(THIS, room)
    message = (
        f"{OF_A_RELEASE}stop all of its components, including etcd, in their terminals (Ctrl-C) "
        "or containers, and then start them again with this version"
    )
    url = f"http://{NET}.51:2379"
    etcd = ("etcd", f"--data-dir={room}/etcd", f"--listen-client-urls={url}")
    shared = f"--etcd-endpoints={url} --server={NET}.101"
    plane = f"controlplane {shared}"
    node, second = f"node {shared} --name=a --underlay={NET}.11", f"node {shared} --name=b"

    def is_up(checkout: Checkout) -> bool:
        return checkout.attempt("status", "controlplane", "a").code == 0

    with contextlib.ExitStack() as stack:
        stack.callback(new.podwire, "down")
        old_etcd = stack.enter_context(contextlib.ExitStack())
        old_etcd.enter_context(old.running(*etcd))
        with old.running(*node.split()):
            with old.running(*plane.split()):
                wait_for("the release is up", lambda: is_up(old))
                check_status(new, message, ["a"])
                assert status_of(new)["etcd"].get("pid") == status_of(old)["etcd"].get("pid")
                check_rejected(new, message, "trace a a", "crash a", "exec a -- true", "start")
                joining = new.attempt(*second.split(), f"--underlay={NET}.12")
                assert joining.code == 2
                assert message in joining.err
                for command in ("stop", "down"):
                    assert "stop each one in its terminal" in new.attempt(command).err
            check_rejected(new, message, plane)
            assert new.attempt("status", "controlplane").code == 1

            # Compose replaces the control plane before the nodes.
            service = Checkout(THIS, room)
            service.env["PODWIRE_COMPOSE_SERVICE"] = "controlplane"
            with service.running(*plane.split()):
                wait_for("it is ready", lambda: new.attempt("status", "controlplane").code == 0)
                check_rejected(new, message, "diagnose")
                service.env["PODWIRE_COMPOSE_SERVICE"] = "ui"
                with service.running("ui", "--published=127.0.0.1:6480"):
                    screen = room / "ui.screen"
                    wait_for("the map waits", lambda: f"waiting: {message}" in screen.read_text())
        with new.running(*plane.split()), contextlib.ExitStack() as nodes:
            # With a node already running, the control plane would find the old etcd and exit.
            wait_for("it is ready", lambda: new.attempt("status", "controlplane").code == 0)
            nodes.enter_context(new.running(*node.split()))
            wait_for("the components are up", lambda: is_up(new))
            if release == LAST:  # 0.4.0 stored no record of its etcd
                check_rejected(new, message, "hang etcd")
            old_etcd.close()
            with new.running(*etcd):
                wait_for("this version is up", lambda: new.attempt("status", "etcd").code == 0)
                assert new.attempt("status").err == ""
