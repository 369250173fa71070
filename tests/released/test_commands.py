"""Commands, API resources and control sockets of released versions still work."""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.released.checkout import DEADLINE_S, THIS, Checkout
from tests.released.control_socket import unknown
from tests.released.kube_objects import api, no_longer_offered
from tests.released.write import RACKS, cluster, json_outputs

if TYPE_CHECKING:
    from collections.abc import Iterator

# A session of thirty commands takes a minute on a busy machine.
pytestmark = pytest.mark.e2e

HERE = Path(__file__).parent
FLAGS = {"flannel": (), "calico": ("--preset", "calico"), "racks": RACKS}
SESSIONS = [
    pytest.param((network, each / f"commands-{network}.txt"), id=f"{each.name}-{network}")
    for network in FLAGS
    for each in sorted(HERE.glob("interface-*"))
    if (each / f"commands-{network}.txt").exists()
]
# Runs the lines of a file, "CODE COMMAND", and prints those that exit with another code.
SESSION = r"""
while read -r expected line <&3; do
  case $expected in "#"*) continue;; esac
  eval "$line" >"$HOME/out" 2>"$HOME/err" 3<&- </dev/null
  code=$?
  [ $code = $expected ] || { echo "$line: exit code $code, was $expected"; cat "$HOME/err"; }
done 3<"$1"
"""


class Running:
    """A running cluster on which the commands of a file are run."""

    def __init__(self, checkout: Checkout, commands: Path, kubeconfig: str) -> None:
        self.checkout = checkout
        self.commands = commands
        self.kubeconfig = kubeconfig
        self.status = json.loads(checkout.podwire("status", "-o", "json"))

    def recorded(self, name: str) -> Iterator[Path]:
        """Yield a file of this release; with racks, on which it is recorded, of all releases."""
        has_racks = self.commands.name == "commands-racks.txt"
        return HERE.glob(f"{'interface-*' if has_racks else self.commands.parent.name}/{name}")


@pytest.fixture(scope="module", params=SESSIONS)
def running(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Running]:
    network, commands = request.param
    checkout = Checkout(THIS, tmp_path_factory.mktemp("pw"))
    # The program as a user types it.
    program = checkout.room / "podwire"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(checkout.argv())} "$@"\n')
    program.chmod(0o755)
    checkout.env["PATH"] = f"{checkout.room}:{checkout.env['PATH']}"
    with cluster(checkout, *FLAGS[network]) as kubeconfig:
        yield Running(checkout, commands, kubeconfig)


def test_json_output_has_every_field(running: Running) -> None:
    """It runs first, while the cluster is as new as the one that was recorded."""
    files = [*running.recorded("json-fields.json")]
    now = json_outputs(running.checkout) if files else {}
    for file in files:
        for command, fields in json.loads(file.read_text()).items():
            assert not {*fields} - {*now[command]}, command


def test_every_command_has_the_same_exit_status_as_in_the_release(running: Running) -> None:
    said = running.checkout.run("bash", "-c", SESSION, "bash", str(running.commands))
    assert not said, said


@pytest.mark.thorough("*-flannel-*", "*-racks-*")
@pytest.mark.parametrize(
    "words",
    [
        ("exec", "{node}", "--", "sh", "-c", "echo begun; sleep 1000"),
        ("logs", "-f", "controlplane"),
    ],
    ids=["exec", "logs"],
)
def test_ctrl_c_is_130(running: Running, words: tuple[str, ...]) -> None:
    node = running.status["nodes"][0]["name"]
    command = running.checkout.argv(*(word.format(node=node) for word in words))
    with subprocess.Popen(command, env=running.checkout.env, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline()
        process.send_signal(signal.SIGINT)
        assert process.wait(DEADLINE_S) == 130


def test_the_api_server_offers_every_resource(running: Running) -> None:
    now = api(running.kubeconfig)
    for file in running.recorded("api.json"):
        before = json.loads(file.read_text())
        if running.status["network"] == "flannel":
            before = {path: told for path, told in before.items() if "projectcalico" not in path}
        assert list(no_longer_offered(now, before)) == []


def test_control_sockets_know_every_method(running: Running) -> None:
    known = json.loads((HERE / "interface-1" / "control-sockets.json").read_text())
    supervisor = str(Path(running.status["directory"]) / "run" / "supervisor.sock")
    # "down" would stop this cluster.
    assert not unknown(supervisor, [each for each in known["supervisor"] if each != "down"])
    assert not unknown(running.status["nodes"][0]["control"], known["node"])
