"""Shows recorded lines of the protocol's stream in the map's own view, without a cluster."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web

from podwire.agents.apiserver.dashboard import files
from podwire.agents.apiserver.protocol.request import Request
from tests.support.browser import browser

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from pathlib import Path

    from tests.support.browser import Page

# A frame with nothing in it.
FRAME: Final = {
    **{name: [] for name in ("findings", "events", "timers", "flows", "faults", "versions")},
    **dict.fromkeys(("cluster", "heading", "summary", "protocol"), "recorded"),
    "scene": ["svg", {}, []],
    "endpoints": {"sources": [], "targets": []},
    "details": None,
    "can_act": False,
}
# Defines `player` and `view` in the page.
SHOW: Final = """async (frame, lines) => {
  const { Recorder } = await import("./model/history.js");
  const { Player } = await import("./model/player.js");
  const { MapView } = await import("./view/network/map-view.js");
  const recorder = new Recorder();
  recorder.addFrame({ ...frame, now: lines[0].now });
  lines.forEach((line) => recorder.addLine(line));
  window.closing?.abort();
  window.closing = new AbortController();
  window.player = new Player(recorder.history, false);
  window.view = new MapView(player, closing.signal, null);
  document.querySelector("main").replaceChildren(view.element);
  view.change({ view: "protocol", selected: "" });
}"""


@contextlib.asynccontextmanager
async def application(folder: Path) -> AsyncIterator[Page]:
    """Open the dashboard's files in a browser at 1280 x 720, from a server that has no cluster."""

    async def handle(http: web.BaseRequest) -> web.StreamResponse:
        if not http.path.startswith("/ui/"):
            return web.Response(status=401)
        return files.serve(Request.from_http(http), [*filter(None, http.path.split("/")[2:])])

    runner = web.ServerRunner(web.Server(handle))
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        async with browser(folder) as page:
            await page.use_width(1280, 720)
            await page.go(f"http://127.0.0.1:{runner.addresses[0][1]}/ui/")
            await page.shows("Token required")
            yield page
    finally:
        await runner.cleanup()


async def show(page: Page, lines: Sequence[Any], scene: Any = None) -> None:
    """Replace the page's content with the Protocol view of these lines, paused at their start.

    ``scene`` is the picture of the Cluster view.
    """
    frame = {**FRAME, "scene": scene} if scene else FRAME
    await page.evaluate(f"({SHOW})({json.dumps(frame)}, {json.dumps(lines)})")
