"""``podwire ui`` without a browser: access control, the proxy, the map, actions and probes."""

from __future__ import annotations

import json
import os
import shlex
import signal
import socket
import subprocess
import sys
from typing import TYPE_CHECKING

import aiohttp
import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.ui import TIMEOUT_S, Ui, running_ui

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.fixture(scope="module")
def ui(cluster: Podwire) -> Iterator[Ui]:
    with running_ui(cluster) as running:
        yield running


@pytest.mark.parametrize(
    "request_line",
    [
        "GET /api/v1/pods",
        "GET /livez/ping",
        "GET /podwire/map",
        "GET /podwire/topology",
        "POST /podwire/actions",
        "POST /podwire/probes",
    ],
)
def test_requests_need_the_token_and_the_own_origin(ui: Ui, request_line: str) -> None:
    method, path = request_line.split()
    for value in ("", "Bearer wrong"):
        code, status = ui.ask(method, f"{path}?token={ui.token}", None, {"Authorization": value})
        assert (code, status["kind"]) == (401, "Status")
        assert "URL that 'podwire ui' printed" in status["message"]
    for headers in (
        {"Host": f"example.test:{ui.port}"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
    ):
        assert ui.ask(method, path, None, headers)[0] == 403


def test_the_page_has_its_policy_and_sets_no_cookie(ui: Ui) -> None:
    assert ui.url == f"http://127.0.0.1:{ui.port}/ui/?token={ui.token}#/network"
    with ui.open("GET", f"/ui/?token={ui.token}", None, {"Authorization": ""}) as response:
        assert response.status == 200
        assert "default-src 'none'" in response.headers["Content-Security-Policy"]
        assert response.headers["Referrer-Policy"] == "no-referrer"
        assert response.headers["Cache-Control"] == "no-store"
        assert "Set-Cookie" not in response.headers
    assert ui.ask("GET", "/ui/../files.py")[0] == 404


async def test_websockets_carry_watches_and_the_map(ui: Ui) -> None:
    root, protocols = f"http://127.0.0.1:{ui.port}", ("podwire", f"bearer.{ui.token}")
    async with aiohttp.ClientSession(root) as session:
        for options, code in (
            ({"protocols": ("podwire", "bearer.wrong")}, 401),
            ({"protocols": protocols, "origin": "http://127.0.0.1:1"}, 403),
        ):
            with pytest.raises(aiohttp.WSServerHandshakeError) as rejected:
                await session.ws_connect("/podwire/map", **options)
            assert rejected.value.status == code
        async with session.ws_connect("/podwire/map", protocols=protocols, origin=root) as socket:
            assert socket.protocol == "podwire"
            assert (await socket.receive_json(timeout=TIMEOUT_S))["can_act"] is True
        async with session.ws_connect("/api/v1/nodes?watch=1", protocols=protocols) as socket:
            assert b'"ADDED"' in await socket.receive_bytes(timeout=TIMEOUT_S)


def test_the_proxy_creates_watches_and_deletes(ui: Ui) -> None:
    made = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "made"}}
    with ui.open("GET", f"{CONFIG_MAPS}?watch=1&fieldSelector=metadata.name%3Dmade") as watch:
        assert ui.ask("POST", CONFIG_MAPS, made)[0] == 201
        assert json.loads(watch.readline())["type"] == "ADDED"
        assert ui.ask("POST", CONFIG_MAPS, made)[1]["reason"] == "AlreadyExists"
        assert ui.ask("DELETE", f"{CONFIG_MAPS}/made")[0] == 200
        assert json.loads(watch.readline())["type"] == "DELETED"
    assert ui.ask("POST", CONFIG_MAPS, None, {"Content-Length": str(4 << 20)})[0] == 413


def test_the_api_server_streams_the_map_read_only(cluster: Podwire) -> None:
    out = cluster.kubectl("get", "--raw", "/podwire/map?timeoutSeconds=1").out
    frame = json.loads(out.splitlines()[0])
    assert frame["can_act"] is False
    assert "machine/node-2" in json.dumps(frame["scene"])
    done = cluster.kubectl("get", "--raw", "/podwire/map?probe=1", check=False)
    assert "only under 'podwire ui'" in done.err


def test_a_process_that_was_stopped_by_hand_is_a_finding(ui: Ui, cluster: Podwire) -> None:
    pid = json.loads(cluster.podwire("status", "-o", "json").out)["nodes"][2]["pid"]
    with ui.open("GET", "/podwire/map") as stream:
        frames = (json.loads(line) for line in stream if line.strip())
        next(frames)
        os.kill(pid, signal.SIGSTOP)
        try:
            frame = next(each for each in frames if "node-2 does not" in str(each["findings"]))
        finally:
            os.kill(pid, signal.SIGCONT)
        assert frame["findings"][0]["key"] == "machine/node-2"
        next(each for each in frames if "Resolved: node-2 does not" in str(each["events"]))


def test_an_action_and_a_probe_equal_their_commands(ui: Ui, cluster: Podwire) -> None:
    cut = {"verb": "cut", "targets": ["node-0", "node-1"]}
    code, done = ui.ask("POST", "/podwire/actions", cut)
    assert (code, done["command"]) == (200, f"podwire cut --name {cluster.name} node-0 node-1")
    assert done["text"] == cluster.podwire("cut", "node-0", "node-1").out.strip()
    healed = ui.ask("POST", "/podwire/actions", {**cut, "verb": "heal"})[1]
    assert healed["text"].startswith("healed: ")
    code, probe = ui.ask("POST", "/podwire/probes", {"source": "node-0", "target": "node-1"})
    assert code == 200
    printed = json.loads(cluster.run([*shlex.split(probe["command"]), "-o", "json"]).out)
    assert probe["trace"].keys() == printed.keys()
    assert len(probe["trace"]["path"]) == len(printed["path"]) > 0
    assert "data-step" not in json.dumps(ui.ask("GET", "/podwire/map?probe=&step=")[1]["scene"])
    frame = ui.ask("GET", f"/podwire/map?probe={probe['id']}&step=0")[1]
    assert "data-step" in json.dumps(frame["scene"])


@pytest.mark.parametrize(
    ("request_line", "body", "code", "message"),
    [
        ("POST /podwire/actions", {"verb": "crash", "targets": ["node-9"]}, 400, "node-9"),
        ("POST /podwire/probes", {"source": "nobody", "target": "node-0"}, 400, "nobody"),
        ("GET /podwire/actions", None, 405, "only POST"),
        ("GET /podwire/map?protocol=&layers=pods", None, 400, "cannot be combined"),
        ("GET /podwire/map?protocol=node-9", None, 503, "has no node 'node-9'"),
        ("GET /podwire/map?layers=paint", None, 400, "paint"),
        ("GET /podwire/map?probe=1&step=x", None, 400, "step"),
        ("GET /podwire/map?probe=1", None, 404, "send it again"),
    ],
)
def test_bad_input(ui: Ui, request_line: str, body: object, code: int, message: str) -> None:
    method, path = request_line.split()
    status = ui.ask(method, path, body)[1]
    assert status["code"] == code
    assert message in status["message"]


def test_a_port_in_use_is_reported(ui: Ui, cluster: Podwire) -> None:
    done = cluster.podwire("ui", "--no-open", "--port", str(ui.port), check=False)
    assert (done.code, done.out) == (1, "")
    assert "choose another --port" in done.err


def test_the_ui_survives_a_control_plane_hang_and_exits_with_the_cluster(
    cluster: Podwire, home: Path
) -> None:
    other = Podwire(home, f"{cluster.name}u")
    other.podwire("up", "--nodes", "1", "--detach", "--with-parent", "--fresh")
    try:
        other.podwire("hang", "controlplane")
        with running_ui(other) as ui:
            with ui.open("GET", "/api/v1/nodes") as response:
                assert response.status == 502
                assert b"podwire heal" in response.read()
            with ui.open("GET", "/podwire/map") as stream:
                assert json.loads(stream.readline())["findings"]
                assert ui.ask("POST", "/podwire/actions", {"verb": "heal", "targets": []})[0] == 200
                assert ui.ask("GET", "/api/v1/nodes")[0] == 200
                other.podwire("down")
                wait_for("podwire ui exits", lambda: ui.process.poll() is not None)
            errors = ui.process.communicate()[1].splitlines()
    finally:
        other.podwire("down", check=False)
    assert ui.process.returncode == 0
    assert errors[1:] == [f"podwire: cluster {other.name!r} has stopped, and so has its dashboard"]


def test_ctrl_c_stops_the_ui_while_a_page_is_open(cluster: Podwire) -> None:
    with running_ui(cluster) as ui, ui.open("GET", "/podwire/map") as stream:
        assert stream.readline()
        ui.process.send_signal(signal.SIGINT)
        errors = ui.process.communicate(timeout=TIMEOUT_S)[1]
    assert ui.process.returncode == 0
    assert errors.splitlines()[1:] == [
        "podwire: the dashboard has stopped; the cluster is still running"
    ]
    assert ui.token not in errors


def test_a_published_server_hands_its_url_to_later_commands(cluster: Podwire) -> None:
    """The test acts as the port forwarder, by sending the published address as the Host."""
    with socket.create_server(("127.0.0.2", 0)) as free:
        port = free.getsockname()[1]
    options = ("--address=127.0.0.2", f"--port={port}", "--published=127.0.0.3:81")
    command = [sys.executable, "-m", "podwire", "ui", "--name", cluster.name, *options]
    with subprocess.Popen(
        command, env=cluster.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as service:
        try:
            assert service.stdout is not None
            log = service.stdout.readline()
            assert "serving the dashboard at 127.0.0.3:81" in log
            url = cluster.podwire("ui").out.strip()
            assert url.startswith("http://127.0.0.3:81/ui/?token=")
            ui = Ui(service, url.replace("127.0.0.3:81", f"127.0.0.2:{port}"))
            assert ui.ask("GET", "/version", None, {"Host": "127.0.0.3:81"})[0] == 200
            assert ui.ask("GET", "/version")[0] == 403
            second = cluster.podwire("ui", "--published=127.0.0.3:82", check=False)
            assert (second.code, "already running" in second.err) == (2, True)
        finally:
            service.kill()
        assert ui.token not in log + service.stdout.read()
    # The socket that the killed service left does not keep another server from starting.
    with running_ui(cluster) as own:
        assert own.host == "127.0.0.1"


@pytest.mark.parametrize(
    ("option", "error"),
    [
        ("--address=127.0.0.2", "--address needs --published"),
        ("--published=192.0.2.1:6480", "--published must be a loopback address and a port"),
        ("--published=127.0.0.1", "--published must be a loopback address and a port"),
        ("--published=127.example.test:6480", "--published: "),
    ],
)
def test_the_server_is_published_only_on_loopback(home: Path, option: str, error: str) -> None:
    done = Podwire(home, "absent").podwire("ui", option, check=False)
    assert done.code == 2
    assert error in done.err
