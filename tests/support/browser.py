"""Drives a headless Chromium over its DevTools protocol.

Source: https://chromedevtools.github.io/devtools-protocol/
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import os
import shutil
import signal
from typing import TYPE_CHECKING, Any, Final

import aiohttp

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

CHROMIUM: Final = next(
    filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), ""
)
# Chromium renders parts of its own window as web pages, even when headless, and starts spare
# renderer processes.  That doubles the CPU time of its start.
UNUSED_FEATURES: Final = (
    "InitialWebUI",
    "PreloadTopChromeWebUI",
    "SpareRendererForSitePerProcess",
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup",
    "WebUIOmniboxPopup",
    "WebUIReloadButton",
)
ARGUMENTS: Final = (
    "--headless=new",
    "--remote-debugging-port=0",
    "--no-sandbox",  # Chromium does not run as root with one.
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    f"--disable-features={','.join(UNUSED_FEATURES)}",
    "--disable-sync",
    # Without a GPU, the map's animated flows would be drawn in software 60 times a second.
    "--force-prefers-reduced-motion",
    "--no-first-run",
    "--no-proxy-server",
)
KEY_CODES: Final = {
    "Tab": 9,
    "Enter": 13,
    "Escape": 27,
    "ArrowLeft": 37,
    "ArrowUp": 38,
    "ArrowRight": 39,
    "ArrowDown": 40,
}
SHIFT: Final = 8
START_S: Final = 30.0
WAIT_S: Final = 60.0
# Evaluated in the page: resolves to the first value that is true.
UNTIL: Final = """new Promise((resolve, reject) => {
  const end = Date.now() + %d;
  const look = () => {
    let value;
    try { value = (%s); } catch (error) { value = null; }
    if (value) resolve(value);
    else if (Date.now() > end) reject(new Error("not within its time"));
    else setTimeout(look, 20);
  };
  look();
})"""
# The visible elements that a selector finds, with this text if one is given.
FIND: Final = """[...document.querySelectorAll(%s)].filter((each) => each.checkVisibility()
  && (!%s || each.textContent.trim() === %s))"""


class Page:
    """One tab.  ``requests`` has all URLs that it requested, ``errors`` its console errors."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._session = ""
        self._number = 0
        self._answers: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self.requests: list[str] = []
        self.errors: list[str] = []
        self._has_navigated = asyncio.Event()

    async def open(self) -> None:
        """Create the tab."""
        target = await self.call("Target.createTarget", url="about:blank")
        attached = await self.call(
            "Target.attachToTarget", targetId=target["targetId"], flatten=True
        )
        self._session = attached["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            await self.call(f"{domain}.enable")

    async def call(self, method: str, **parameters: Any) -> Any:
        """A command of the protocol; AssertionError if it fails."""
        self._number += 1
        number = self._number
        answer = self._answers[number] = asyncio.get_running_loop().create_future()
        message = {"id": number, "method": method, "params": parameters}
        if self._session and not method.startswith("SystemInfo."):  # that is the browser's
            message["sessionId"] = self._session
        await self._socket.send_json(message)
        found = await answer
        assert "error" not in found, f"{method}: {found['error']}"
        return found["result"]

    async def read(self) -> None:
        """Receive the browser's messages until it exits."""
        async for message in self._socket:
            found = json.loads(message.data)
            if "id" in found:
                self._answers.pop(found["id"]).set_result(found)
            else:
                self._note(found["method"], found["params"])

    def _note(self, method: str, event: Any) -> None:
        match method:
            case "Page.frameNavigated" if "parentId" not in event["frame"]:
                self._has_navigated.set()
            case "Network.requestWillBeSent":
                self.requests.append(event["request"]["url"])
            case "Network.webSocketCreated":
                self.requests.append(event["url"])
            case "Runtime.exceptionThrown":
                self.errors.append(str(event["exceptionDetails"]))
            case "Runtime.consoleAPICalled" if event["type"] in ("error", "warning"):
                self.errors.append(str(event["args"]))
            case "Log.entryAdded" if event["entry"]["level"] == "error":
                self.errors.append(f"{event['entry']['text']} {event['entry'].get('url', '')}")

    async def evaluate(self, expression: str) -> Any:
        """The value of JavaScript in the page; waits for promises."""
        found = await self.call(
            "Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True
        )
        assert "exceptionDetails" not in found, f"{expression}: {found['exceptionDetails']}"
        return found["result"].get("value")

    async def until(self, expression: str, within_s: float = WAIT_S) -> Any:
        """Wait for a true value of JavaScript."""
        try:
            return await self.evaluate(UNTIL % (within_s * 1000, expression))
        except AssertionError:
            text = await self.evaluate("document.body?.innerText")
            raise AssertionError(f"not within {within_s} s: {expression}\n{text}") from None

    async def go(self, address: str) -> None:
        """Open an address."""
        await self.call("Page.navigate", url=address)

    async def reload(self) -> None:
        """Load the page again, and return when the old one is gone."""
        self._has_navigated.clear()
        await self.call("Page.reload")
        await asyncio.wait_for(self._has_navigated.wait(), WAIT_S)

    async def begin_with(self, script: str) -> None:
        """Run JavaScript in every page that is opened from now on, before the page's own."""
        await self.call("Page.addScriptToEvaluateOnNewDocument", source=script)

    async def shows(self, *texts: str) -> None:
        """Wait until all texts are on the page."""
        for text in texts:
            await self.until(f"document.body.innerText.includes({json.dumps(text)})")

    async def click(self, selector: str, text: str = "", *, shift: bool = False) -> None:
        """Press the first visible element of these, as a mouse does."""
        find = FIND % (json.dumps(selector), json.dumps(text), json.dumps(text))
        x, y = await self.until(f"""(() => {{
          const [found] = {find};
          if (!found || found.disabled) return null;
          found.scrollIntoView({{block: "center"}});
          const box = found.getBoundingClientRect();
          return [box.x + box.width / 2, box.y + box.height / 2];
        }})()""")
        for kind in ("mousePressed", "mouseReleased"):
            event = {"x": x, "y": y, "button": "left", "modifiers": SHIFT if shift else 0}
            await self.call("Input.dispatchMouseEvent", type=kind, clickCount=1, **event)

    async def type(self, selector: str, text: str) -> None:
        """Replace the text of a field."""
        await self.until(f"document.querySelector({json.dumps(selector)})")
        await self.evaluate(f"""(() => {{
          const field = document.querySelector({json.dumps(selector)});
          field.focus();
          field.select();
        }})()""")
        await self.call("Input.insertText", text=text)

    async def press(self, key: str) -> None:
        """Press and release a character or a key of ``KEY_CODES``."""
        code = KEY_CODES.get(key) or ord(key.upper())
        text = "\r" if key == "Enter" else "" if key in KEY_CODES else key
        event = {"key": key, "windowsVirtualKeyCode": code}
        await self.call("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
        await self.call("Input.dispatchKeyEvent", type="keyUp", **event)

    async def choose_file(self, selector: str, path: Path) -> None:
        """Give a field a file, as the browser's dialog does."""
        root = await self.call("DOM.getDocument")
        nodes = {"nodeId": root["root"]["nodeId"], "selector": selector}
        found = await self.call("DOM.querySelector", **nodes)
        await self.call("DOM.setFileInputFiles", nodeId=found["nodeId"], files=[str(path)])

    async def use_colours(self, scheme: str) -> None:
        """Let the system prefer a ``light`` or ``dark`` scheme."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        await self.call("Emulation.setEmulatedMedia", features=[feature])

    async def use_animations(self) -> None:
        features = [{"name": "prefers-reduced-motion", "value": "no-preference"}]
        await self.call("Emulation.setEmulatedMedia", features=features)

    async def use_width(self, width: int, height: int = 800, scale: int = 1) -> None:
        """Resize the window; ``scale`` is the number of device pixels per CSS pixel."""
        size = {"width": width, "height": height, "deviceScaleFactor": scale, "mobile": False}
        await self.call("Emulation.setDeviceMetricsOverride", **size)

    async def screenshot(self) -> bytes:
        """Return the window's content as a PNG image."""
        return base64.b64decode((await self.call("Page.captureScreenshot"))["data"])


@contextlib.asynccontextmanager
async def browser(folder: Path) -> AsyncIterator[Page]:
    """A browser with one tab, and its data in ``folder``."""
    process = await asyncio.create_subprocess_exec(
        CHROMIUM,
        *ARGUMENTS,
        f"--user-data-dir={folder}",
        "about:blank",
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
        start_new_session=True,
        limit=1024 * 1024,
    )
    assert process.stderr is not None
    try:
        async with asyncio.timeout(START_S):
            while not (line := await process.stderr.readline()).startswith(b"DevTools listening"):
                assert line, "Chromium ended at once"
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(line.split()[-1].decode(), max_msg_size=0) as socket,
        ):
            page = Page(socket)
            reading = asyncio.create_task(page.read(), name="browser")
            try:
                await page.open()
                yield page
            finally:
                reading.cancel()
                await asyncio.wait([reading])
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
        process._transport.close()  # its reporter of crashes may hold the pipe a while longer
