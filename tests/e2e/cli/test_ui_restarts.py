"""The dashboard's URL and an open page, across restarts of the server and of the cluster."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import stat
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.map import source
from podwire.map.ui.server import serving
from tests.support.browser import CHROMIUM, browser
from tests.support.harness import Podwire, wait_for
from tests.support.late_machines import LateMachines
from tests.support.ui import TIMEOUT_S, Ui, running_ui

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

needs_chromium = pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine")
LIVE = "document.querySelector('[data-connection=live]')"
UP = ("--nodes", "1", "--detach", "--with-parent")


@pytest.fixture
def port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return free.getsockname()[1]


@pytest.fixture
def own(home: Path) -> Iterator[Podwire]:
    """A cluster that the test may stop and delete."""
    podwire = Podwire(home, f"again{os.getpid()}")
    podwire.podwire("up", *UP)
    yield podwire
    podwire.podwire("down", check=False)


def test_a_published_server_ends_with_its_cluster(own: Podwire, port: int) -> None:
    options = (f"--port={port}", f"--published=127.0.0.1:{port}")
    command = [sys.executable, "-m", "podwire", "ui", "--name", own.name, *options]
    with subprocess.Popen(command, env=own.env, stderr=subprocess.PIPE, text=True) as service:
        try:
            assert "serving the dashboard" in service.stderr.readline()
            own.podwire("stop")
            assert service.wait(TIMEOUT_S) == 0
        finally:
            service.kill()
    assert own.podwire("ui", *options, check=False).code == 2


def test_the_compose_service_waits_for_its_cluster_and_ends_with_its_deletion(
    own: Podwire, port: int
) -> None:
    options = (f"--port={port}", f"--published=127.0.0.1:{port}")
    command = [sys.executable, "-m", "podwire", "ui", "--name", own.name, *options]
    offer = own.home / own.name / "run" / "ui.url"
    env = {**own.env, "PODWIRE_COMPOSE_SERVICE": "ui"}
    own.podwire("stop")
    with subprocess.Popen(command, env=env, stderr=subprocess.PIPE, text=True) as service:
        try:
            assert "waiting for cluster" in service.stderr.readline()
            own.podwire("start", "--with-parent")
            assert "serving the dashboard" in service.stderr.readline()
            ui = Ui(service, own.podwire("ui").out.strip())
            key = own.home / own.name / "pki" / "ui.key"
            assert stat.S_IMODE(key.stat().st_mode) == 0o600

            own.podwire("stop")
            assert ui.ask("GET", "/version", None, {"Authorization": ""})[0] == 401
            own.podwire("start", "--with-parent")
            assert ui.ask("GET", "/api/v1/nodes")[0] == 200
            wait_for("the URL is offered again", offer.exists)
            assert own.podwire("ui").out.strip() == ui.url

            own.podwire("down")
            assert service.wait(TIMEOUT_S) == 0
            assert "was deleted" in service.stderr.read()
        finally:
            service.kill()
    assert not (own.home / own.name).exists()


@needs_chromium
async def test_an_open_page_reconnects_until_the_cluster_is_replaced(
    own: Podwire, port: int, tmp_path: Path
) -> None:
    async with browser(tmp_path) as page:
        with running_ui(own, f"--port={port}") as first:
            await page.go(first.url)
            await page.until(LIVE)
            await page.evaluate("window.isFirstLoad = true")
            with running_ui(own) as on_another_port:
                assert on_another_port.token != first.token
        await page.shows("Not live")
        with running_ui(own, f"--port={port}") as second:
            assert second.url == first.url
            await page.until(f"{LIVE} && window.isFirstLoad")
        await asyncio.to_thread(own.podwire, "down")
        await asyncio.to_thread(own.podwire, "up", *UP)
        with contextlib.ExitStack() as stack:
            async with page.reloading_itself():
                third = stack.enter_context(running_ui(own, f"--port={port}"))
            assert third.token != first.token
            await page.shows("Token required", "docker compose exec ui podwire ui")
            assert "Retrying" not in await page.evaluate("document.body.innerText")
            await page.go(third.url)
            await page.until(LIVE)


@needs_chromium
async def test_late_nodes_are_waiting_in_both_views(
    cluster: Podwire, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    late = LateMachines(UNIX_SOCKETS, "node-0", "node-1", "node-2")
    monkeypatch.setattr(source, "UNIX_SOCKETS", late)
    monkeypatch.setenv("PODWIRE_HOME", str(cluster.home))
    async with serving(cluster.name, 0) as access, browser(tmp_path) as page:
        await page.use_width(1280, 720)
        await page.go(access.url)
        await page.shows("3 nodes, 1 finding", "Many machines are late", "waiting")
        await page.press("v")
        await page.shows("No fault is injected.", "Waiting for a response from node-0, node-1 and")
        assert "does not respond" not in await page.evaluate("document.body.textContent")
        late.released.set()
        await page.shows("no findings", "No fault is injected, and no node is stopped.")
