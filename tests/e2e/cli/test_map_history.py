"""The map's history in a real browser: live, paused and saved, for a dual-stack gossip cluster."""

from __future__ import annotations

import base64
import gzip
import json
import math
import os
import random
import re
from typing import TYPE_CHECKING

import pytest
import pytest_asyncio

from tests.support.browser import CHROMIUM, browser
from tests.support.harness import Podwire
from tests.support.ui import running_ui

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from pathlib import Path

    from tests.support.browser import Page
    from tests.support.ui import Ui

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not CHROMIUM, reason="no Chromium on this machine"),
]

HOSTILE = "</script></text><img src=x onerror=alert(1)><!--"
DETOUR = """document.querySelector('.detours [data-hops~="node-0"][data-hops~="node-2"]')"""
# Runs the map's view on a simulated clock, and returns what it shows after each of its ticks.
WATCH_COUNTDOWN = """async (frame, start, expires_at, draws) => {
  const { Recorder } = await import("./model/history.js");
  const { Player } = await import("./model/player.js");
  const { MapView } = await import("./view/network/map-view.js");
  const [recorder, stop, original] = [new Recorder(), new AbortController(), setInterval];
  const seen = [];
  let [now, tick, intervalMs, drawings] = [start, null, 0, 0];
  recorder.addFrame({ ...frame, now, timers: [{ key: "", text: "Eviction", expires_at }] });
  const view = new MapView(new Player(recorder.history, true), stop.signal, {
    probe: { element: document.createElement("div"), setLive() {} },
    packets: { element: document.createElement("div"), update() {} },
    health: () => (drawings++, { connection: "live", warning: "" }),
    actor: () => null,
    advance: () => recorder.advance(now),
  });
  window.setInterval = (...args) => void ([tick, intervalMs] = args);
  view.draw();
  window.setInterval = original;
  while (now < start + 10) {
    now += intervalMs / 1000;
    if (draws.includes(seen.length)) view.draw();
    tick();
    seen.push([now, view.element.querySelector("[role=timer]").textContent]);
  }
  stop.abort();
  return [seen, drawings];
}"""
FAULT = "document.querySelector('.faults button')"
# A pause shows the ring's time, which is half a second behind the live panels.
PAUSE_AT_INCIDENT = f"""(() => {{
  if (!({DETOUR} && {FAULT})) return false;
  document.querySelector("#pause").click();
  if ({DETOUR} && {FAULT}) return true;
  document.querySelector("#go-live").click();
  return false;
}})()"""


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    podwire = Podwire(home, f"t{os.getpid()}")
    options = ("--nodes", "3", "--network", "gossip", "--ip-family", "dual")
    podwire.podwire("up", *options, "--detach", "--with-parent", "--fresh")
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
    yield podwire
    podwire.podwire("down")


@pytest.fixture(scope="module")
def ui(cluster: Podwire) -> Iterator[Ui]:
    with running_ui(cluster) as started:
        yield started


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def page(ui: Ui, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Page]:
    async with browser(tmp_path_factory.mktemp("browser")) as page:
        await page.use_width(1280, 720)
        await page.go(ui.url)
        await page.until("document.querySelector('[data-connection=live]')")
        yield page


async def test_countdowns_are_exact_with_few_drawings(page: Page) -> None:
    frame = await page.evaluate("""import("./api/map.js").then(({ MapStream }) => {
      const stop = new AbortController();
      // The stream reports a slow server as an error, and then continues.
      const open = (resolve) => new MapStream(stop.signal, resolve, () => {}).show("layers=");
      return new Promise(open).finally(() => stop.abort());
    })""")
    rng = random.Random(1)
    for _ in range(10):
        start, expires_at = rng.uniform(0, 10), rng.uniform(30, 50)
        arguments = json.dumps([frame, start, expires_at, rng.sample(range(40), 5)])
        seen, drawings = await page.evaluate(f"({WATCH_COUNTDOWN})(...{arguments})")
        assert seen == [[now, f"{math.ceil(expires_at - now)} s"] for now, _ in seen]
        assert len(seen) >= 40
        assert drawings <= 2 * 11 + 5 + 1  # for the clock, the countdown, and those requested


async def test_a_probe_takes_the_chosen_family(page: Page, cluster: Podwire) -> None:
    await page.click("#tab-probe")
    await page.type("#probe-source", "node-0")
    await page.type("#probe-target", "node-1")
    addresses = cluster.get("node", "node-1")["status"]["addresses"]
    ipv4, ipv6 = (each["address"] for each in addresses if each["type"] == "InternalIP")
    for version, address in ((6, ipv6), (4, ipv4)):
        await page.evaluate(f"document.querySelector('#probe-family').value = {version}")
        await page.click("#probe-send")
        await page.until(
            f"document.querySelector('.probe-stages').textContent.includes('{address}')"
        )
        assert (
            f"-{version}"
            in (await page.evaluate("document.querySelector('#probe-command').textContent")).split()
        )
    await page.click("#probe-clear")
    await page.click("#tab-status")
    assert page.errors == []


async def test_an_incident_can_be_paused_saved_and_replayed_without_a_server(
    page: Page, cluster: Podwire, ui: Ui, tmp_path: Path
) -> None:
    rule = ("INPUT", "-p", "udp", "-m", "comment", "--comment", HOSTILE, "-j", "DROP")
    await page.click("#views button", "Protocol")
    await page.shows("3 members are alive", "10.244.2.0/24")
    cluster.podwire("cut", "node-0", "node-2")
    await page.until(DETOUR)
    await page.click("#tab-status")

    # Both views stay in the past, where nothing can be changed.
    await page.until(PAUSE_AT_INCIDENT)
    await page.shows("Paused", "This is the past.")
    cluster.podwire("heal")
    await page.until("/Paused: (?!0|1\\b)/.test(document.body.innerText)")
    assert await page.evaluate(f"Boolean({DETOUR}) && {FAULT}.disabled")
    await page.click("#go-live")
    await page.until(f"!{DETOUR} && !{FAULT}")
    cluster.node("node-1", "iptables", "-I", *rule)
    await page.shows(HOSTILE)

    path = await page.download("#save", tmp_path)
    assert path.match(f"podwire-{cluster.name}-*.html")
    text = path.read_text("utf-8")
    *files, packed = map(base64.b64decode, re.findall(r'(?:base64,|id="history">)([^"<]+)', text))
    history = gzip.decompress(packed).decode()
    assert HOSTILE in history
    assert HOSTILE not in text
    assert ui.token not in "".join([text, history, *map(bytes.decode, files)])

    assert page.errors == []
    await page.go("about:blank")
    page.requests.clear()
    await page.go(path.as_uri())
    await page.shows("Paused", "node-2")
    # It opens at the moment of saving.
    await page.click("#tab-status")
    await page.shows(HOSTILE)
    await page.click("#tab-events")
    await page.evaluate("""((slider) => {
      slider.value = 0;
      slider.dispatchEvent(new Event("input"));
    })(document.querySelector("#position"))""")
    for condition in (DETOUR, f"document.body.innerText.includes({json.dumps(HOSTILE)})"):
        await page.evaluate(f"""(() => {{
          for (let step = 0; step < 1000 && !({condition}); step++)
            document.querySelector("#step-forward").click();
        }})()""")
        assert await page.evaluate(f"Boolean({condition})")
        await page.shows("10.244.2.0/24")
        await page.click("#views button", "Cluster")
    assert await page.evaluate("document.querySelectorAll('main :is(img, script)').length") == 0
    requested = {each.partition("#")[0] for each in page.requests if not each.startswith("data:")}
    assert requested == {path.as_uri()}
    assert page.errors == []
