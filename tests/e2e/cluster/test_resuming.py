"""Which stopped clusters resume, and which do not."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.state.loopback_ranges import claim_given_range
from tests.support.harness import Podwire, processes_of, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

WELCOME = "Welcome to nginx"
RESUMES = "resumes with all its objects"
MOVED = "another cluster uses this cluster's previous loopback range"
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
VOLUME_USER = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "writer"},
    "spec": {
        "containers": [
            {"name": "c", "image": "nginx", "volumeMounts": [{"name": "v", "mountPath": "/data"}]}
        ],
        "volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}}],
    },
}


class Stored:
    """A cluster with a Deployment and a Service, and what must be the same after every start."""

    def __init__(self, home: Path, network: str) -> None:
        self.podwire = Podwire(home, f"r{network[0]}{os.getpid()}")
        self.network = network
        self.up = ("--network", network, "--nodes", "2", "--detach")
        self.podwire.podwire("up", *self.up)
        self.podwire.env["KUBECONFIG"] = self.podwire.podwire("kubeconfig").out.strip()
        self.podwire.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=4")
        self.podwire.kubectl("expose", "deployment", "web", "--port=80", "--type=NodePort")
        self.podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
        self.before = self.lasting()
        self.on_host = self.host_addresses()
        self.has_moved = False
        self.resumed_at = 0

    def resume(self, *words: str) -> str:
        """Run ``up`` or ``start``, and return its output."""
        self.resumed_at = int(time.time())
        done = self.podwire.podwire(*words)
        self.note_warnings(done.err)
        return done.out

    def note_warnings(self, text: str) -> None:
        """While this cluster is stopped, that of a concurrent test may take its loopback range."""
        self.has_moved |= MOVED in text

    def host_addresses(self) -> list[str]:
        """The API server's URL, and the nodes' loopback addresses."""
        status = self.podwire.status()
        return [status["controlplane"]["server"], *(node["underlay"] for node in status["nodes"])]

    def lasting(self) -> dict[str, Any]:
        """What outlasts a reboot: objects, the pods' places, and the emulated addresses."""
        (service,) = (
            item for item in self.podwire.get("services")["items"] if "selector" in item["spec"]
        )
        status = self.podwire.status()
        return {
            "pods": {
                pod["metadata"]["uid"]: (pod["spec"]["nodeName"], pod["status"].get("podIP"))
                for pod in self.podwire.get("pods")["items"]
            },
            "service": (service["spec"]["clusterIP"], service["spec"]["ports"][0]["nodePort"]),
            "nodes": [(node["name"], node["ip"]) for node in status["nodes"]],
        }

    def supervisor(self) -> int:
        pid: int = self.podwire.status()["supervisor"]["pid"]
        return pid

    def kill(self, number: signal.Signals) -> None:
        """Signal the supervisor and wait for its exit; other processes may take a little longer."""
        pid = self.supervisor()
        os.kill(pid, number)
        wait_for("it has ended", lambda: not is_alive(pid))

    def works_as_before(self) -> None:
        """Every pod runs again where it was, and its page comes through the Service."""
        wait = ("wait", "--for=condition=Ready", "pod", "--all", "--timeout=60s")
        wait_for("its pods ran again", lambda: self.restarts() > self.seen_restarts)
        wait_for("their status is from this start", self.have_pods_started)
        self.podwire.kubectl(*wait)
        self.seen_restarts = self.restarts()
        assert self.lasting() == self.before
        on_host = self.host_addresses()
        assert (on_host != self.on_host) == self.has_moved, (on_host, self.on_host)
        self.on_host, self.has_moved = on_host, False
        host, port = on_host[-1], self.before["service"][1]
        url = f"http://{host}:{port}"
        curl = ["curl", "-s", "-m2", url]
        wait_for(f"{url} answers", lambda: WELCOME in self.podwire.run(curl, check=False).out)

    def have_pods_started(self) -> bool:
        """Whether all pods have started since ``resume``; some tests start the cluster twice."""
        for pod in self.podwire.get("pods")["items"]:
            running = pod["status"]["containerStatuses"][0]["state"].get("running")
            started_at = datetime.fromisoformat(running["startedAt"]).timestamp() if running else -1
            if started_at < self.resumed_at:
                return False
        return True

    seen_restarts = 0

    def restarts(self) -> int:
        """Of the pod that restarted least."""
        return min(
            pod["status"]["containerStatuses"][0]["restartCount"]
            for pod in self.podwire.get("pods")["items"]
        )


def is_alive(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stored]:
    made = Stored(tmp_path_factory.mktemp("it's [bold] home"), "flannel")
    yield made
    made.podwire.podwire("down")
    left = [entry.name for entry in made.podwire.home.iterdir()]
    assert [name for name in left if made.podwire.name in name] == []


def test_a_killed_cluster_resumes_and_reports_it(stored: Stored) -> None:
    stored.kill(signal.SIGKILL)
    assert f"Cluster {stored.podwire.name!r} {RESUMES}" in stored.resume("up", *stored.up)
    stored.works_as_before()


def test_a_log_out_keeps_a_detached_cluster(stored: Stored) -> None:
    stored.kill(signal.SIGHUP)
    done = stored.podwire.podwire("status", check=False)
    assert done.code == 2
    assert f"'podwire start --name {stored.podwire.name}' resumes it" in done.err
    # As with '| head -1': a reader that has closed the pipe still wants the cluster.
    reader, writer = os.pipe()
    os.close(reader)
    start = [sys.executable, "-m", "podwire", "start", "--name", stored.podwire.name]
    with open(writer, "wb") as nobody:
        done = subprocess.run(
            start, env=stored.podwire.env, stdout=nobody, stderr=subprocess.PIPE, check=False
        )
    stored.note_warnings(done.stderr.decode())
    assert done.returncode == 141
    stored.works_as_before()


def test_stop_keeps_and_start_continues(stored: Stored) -> None:
    name = stored.podwire.name
    stored.podwire.kubectl("run", "own", "--image=example.com/own")
    remedy = f"podwire stop --name {name} && podwire start --name {name} --images unknown=stand-in"
    wait_for("the failed pull", lambda: remedy in stored.podwire.kubectl("get", "events").out)
    hint = f"'podwire start --name {name}' resumes it, 'podwire down --name {name}' removes it"
    assert stored.podwire.podwire("stop").out == f"cluster {name!r} is stopped: {hint}\n"
    assert stored.podwire.podwire("stop").out == f"cluster {name!r} is not running: {hint}\n"
    assert RESUMES in stored.resume("start", "--ttl", "1h", "--images=unknown=stand-in")
    rejected = stored.podwire.podwire("start", "--images=source=local", check=False)
    assert "stop it first" in rejected.err
    stored.podwire.kubectl("wait", "--for=condition=Ready", "pod/own", "--timeout=60s")
    stored.podwire.kubectl("delete", "pod/own", "--now")
    assert stored.podwire.podwire("start").out == f"cluster {name!r} is already running\n"
    stored.works_as_before()


def test_a_cluster_resumes_after_its_ttl_expired(stored: Stored) -> None:
    stored.podwire.podwire("stop")
    stored.resume("start", "--ttl", "2s")
    hint = f"'podwire start --name {stored.podwire.name}' resumes it"
    wait_for("its time is over", lambda: hint in stored.podwire.podwire("status", check=False).err)
    assert RESUMES in stored.resume("up", *stored.up)
    stored.works_as_before()


def test_a_cluster_whose_loopback_range_was_taken_moves_with_a_warning(stored: Stored) -> None:
    stored.podwire.podwire("stop")
    with claim_given_range("other", int(stored.on_host[-1].split(".")[1])):
        stored.resume("start")
    assert stored.has_moved
    stored.works_as_before()


def test_up_rejects_conflicting_options_and_resumes_without_options(stored: Stored) -> None:
    podwire = stored.podwire
    podwire.podwire("stop")
    rejected = podwire.podwire("up", "--nodes", "1", "--detach", check=False)
    assert rejected.code == 2
    assert f"the stored cluster {podwire.name!r} differs in nodes" in rejected.err
    assert f"'podwire start --name {podwire.name}' resumes it" in rejected.err
    assert "It keeps its earlier --nodes, --network" in stored.resume("up", "--detach")
    stored.works_as_before()


def test_ctrl_c_keeps_a_resumed_cluster_with_its_volumes(stored: Stored) -> None:
    podwire = stored.podwire
    podwire.kubectl("apply", "-f", "-", stdin=json.dumps(VOLUME_USER))
    podwire.kubectl("wait", "--for=condition=Ready", "pod/writer", "--timeout=60s")
    podwire.kubectl("exec", "writer", "--", "sh", "-c", "echo kept > /data/file")
    podwire.podwire("stop")
    command = [sys.executable, "-m", "podwire", "up", "--name", podwire.name]
    with subprocess.Popen(command, env=podwire.env, stdout=subprocess.PIPE, text=True) as up:
        assert up.stdout is not None
        assert any("Ctrl-C" in line for line in up.stdout)
        up.send_signal(signal.SIGINT)
        assert f"'podwire start --name {podwire.name}' resumes it" in up.stdout.read()
        assert up.wait(60) == 0
    stored.resume("start")
    read = ("exec", "writer", "--", "cat", "/data/file")
    wait_for("the volume's file", lambda: podwire.kubectl(*read, check=False).out == "kept\n")
    podwire.kubectl("delete", "pod/writer", "--now")
    stored.on_host, stored.has_moved = stored.host_addresses(), False
    stored.works_as_before()


def test_fresh_starts_empty(stored: Stored) -> None:
    stored.kill(signal.SIGKILL)
    assert RESUMES not in stored.podwire.podwire("up", "--fresh", *stored.up).out
    assert stored.podwire.get("deployments")["items"] == []


@pytest.mark.thorough("calico", "weave")
@pytest.mark.parametrize(
    ("network", "number"),
    [
        pytest.param("calico", signal.SIGKILL, id="calico"),
        pytest.param("gossip", signal.SIGTERM, id="gossip"),
        pytest.param("weave", signal.SIGKILL, id="weave"),
    ],
)
def test_every_network_comes_back_with_its_addresses(
    tmp_path: Path, network: str, number: signal.Signals
) -> None:
    stored = Stored(tmp_path, network)
    try:
        stored.kill(number)
        stored.resume("up", *stored.up)
        stored.works_as_before()
        # With a clean stop, nodes can announce that they are leaving.
        stored.podwire.podwire("stop")
        stored.resume("start")
        stored.works_as_before()
    finally:
        stored.podwire.podwire("down")


@pytest.mark.thorough("SIGINT", "SIGHUP", "SIGALRM")
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGALRM"])
def test_signals_to_all_processes_keep_a_new_cluster(tmp_path: Path, name: str) -> None:
    podwire = Podwire(tmp_path, f"rt{os.getpid()}")
    number = signal.Signals[name]
    command = [sys.executable, "-m", "podwire.cli.main", "up", "--name", podwire.name]
    try:
        with subprocess.Popen(
            [*command, "--nodes", "1", "--no-dns"],
            env=podwire.env,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
            preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),
        ) as up:
            assert up.stdout is not None
            assert any(line == "Press Ctrl-C to stop the cluster.\n" for line in up.stdout)
            podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
            podwire.kubectl("create", "configmap", "notes")
            os.killpg(up.pid, number)
            up.send_signal(signal.SIGTERM)  # a second one, during the shutdown
            said = up.stdout.read()
            assert up.wait(60) == 0
        assert said.startswith(f"cluster {podwire.name!r} is stopped\n'podwire start")
        assert processes_of(podwire.name) == []
        assert RESUMES in podwire.podwire("up", "--detach").out
        assert podwire.kubectl("get", "configmap/notes", "-o", "name").out == "configmap/notes\n"
        assert len(podwire.status()["nodes"]) == 1
    finally:
        podwire.podwire("down")
