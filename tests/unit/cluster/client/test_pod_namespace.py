"""Finding a pod's node: all nodes are queried concurrently, and a stuck one blocks nothing."""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.client import pod_namespace
from podwire.emulator.base.control_frames import frame
from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

MISSING = {"missing": True}
FOUND = {"hostname": "web", "files": {"/etc/hosts": b"127.0.0.1 localhost\n" * 5000}}


@pytest.fixture
def serve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., None]]:
    """Make nodes that give one answer each; None is a node that never answers."""
    run = tmp_path / "podwire" / "run"
    run.mkdir(parents=True, mode=0o700)
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    monkeypatch.setattr(pod_namespace, "RESPONSE_TIMEOUT_S", 0.5)
    listeners: list[socket.socket] = []

    def answer(listener: socket.socket, message: dict[str, Any]) -> None:
        connection, _ = listener.accept()
        # Who has its answer from another node does not wait for this one.
        with connection, contextlib.suppress(ConnectionError):
            connection.recv(4096)
            given = [] if "hostname" not in message else [os.dup(0), os.dup(0)]
            data = frame(message)
            sent = socket.send_fds(connection, [data], given)
            if sent < len(data):
                connection.sendall(data[sent:])
            for descriptor in given:
                os.close(descriptor)

    def start(**answers: dict[str, Any] | None) -> None:
        for name, message in answers.items():
            listener = socket.socket(socket.AF_UNIX)
            listener.bind(str(run / f"{name.replace('_', '-')}.sock"))
            listener.listen()
            listeners.append(listener)
            if message is not None:
                threading.Thread(target=answer, args=(listener, message), daemon=True).start()

    yield start
    for listener in listeners:
        listener.close()


def test_the_node_that_has_the_pod_is_found(serve: Callable[..., None]) -> None:
    serve(node_0=None, node_1=MISSING, node_2=FOUND)
    connection, place = pod_namespace.join("podwire", "web", "default")
    assert connection.node == "node-2"
    assert (place.hostname, len(place.files["/etc/hosts"])) == ("web", 100_000)
    connection.close()
    os.close(place.user_namespace)
    os.close(place.network)


def test_a_pod_that_is_on_no_node_is_an_error(serve: Callable[..., None]) -> None:
    serve(node_0=MISSING, node_1=MISSING)
    with pytest.raises(UsageError, match="no pod 'web' in namespace 'default'"):
        pod_namespace.join("podwire", "web", "default")


@pytest.mark.slow
def test_a_silent_node_is_named(serve: Callable[..., None]) -> None:
    serve(node_0=MISSING, node_1=None)
    with pytest.raises(PodwireError, match="pod default/web: no response from node-1"):
        pod_namespace.join("podwire", "web", "default")


def test_the_reason_of_a_node_is_passed_on(serve: Callable[..., None]) -> None:
    serve(node_0={"error": "cannot run real programs: because", "usage": False})
    with pytest.raises(PodwireError, match="because"):
        pod_namespace.join("podwire", "node-0", "default")


@pytest.mark.parametrize(("second", "reason"), [(FOUND, ""), ({"error": "no"}, "node-0: because")])
def test_one_joinable_node_is_enough(
    serve: Callable[..., None], second: dict[str, Any], reason: str
) -> None:
    serve(node_0={"error": "because"}, node_1=second)
    assert pod_namespace.why_no_node_is_joinable("podwire", ("node-0", "node-1")) == reason


def test_a_node_that_was_made_to_hang_is_not_waited_for(
    serve: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    serve(node_0=None)
    status = {"nodes": [{"name": "node-0", "fault": "hang"}], "clients": [], "routers": []}
    monkeypatch.setattr(pod_namespace, "DIAGNOSE_AFTER_S", 0.01)
    monkeypatch.setattr(pod_namespace, "_status", lambda cluster: status)
    with pytest.raises(PodwireError, match=r"node-0 hangs \(podwire hang\)"):
        pod_namespace.join("podwire", "web", "default")
