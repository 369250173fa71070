"""Drives a headless Chromium over its DevTools protocol.

Source: https://chromedevtools.github.io/devtools-protocol/
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import os
import re
import shutil
import signal
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

# Only a failing test waits this long.
WAIT_S: Final = 120.0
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
    # By default, Chromium drops input before a page's first frame, ignores frequent changes of the
    # URL, and gives a new process only 15 s to connect.
    "--allow-pre-commit-input",
    "--disable-ipc-flooding-protection",
    f"--ipc-connection-timeout={WAIT_S:.0f}",
    "--no-first-run",
    "--no-proxy-server",
)
KEY_CODES: Final = {
    "Tab": 9,
    "Enter": 13,
    "Shift": 16,
    "Escape": 27,
    "ArrowLeft": 37,
    "ArrowUp": 38,
    "ArrowRight": 39,
    "ArrowDown": 40,
}
SHIFT: Final = 8
# Evaluated in the page: resolves to the first value that is true.
UNTIL: Final = """new Promise((resolve, reject) => {
  const end = Date.now() + %d;
  const look = () => {
    let value, failure;
    try { value = (%s); } catch (error) { failure = error; }
    if (value) resolve(value);
    else if (Date.now() > end) reject(String(failure ?? value));
    else setTimeout(look, 20);
  };
  look();
})"""
CLICK_GUARD: Final = Path(__file__).with_name("click_guard.js").read_text()
# The commands that go to the browser instead of the tab.
BROWSER_DOMAINS: Final = ("Browser.", "SystemInfo.", "Target.")


class Page:
    """One tab.  ``requests`` has all URLs that it requested, ``errors`` its console errors."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._session = ""
        self._number = 0
        self._answers: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self.requests: list[str] = []
        self.errors: list[str] = []
        # How often the browser has asked whether to leave a page.
        self.confirmations = 0
        # The loader ID of the current document, and the merged events of the last download.
        self._document = ""
        self._download: dict[str, Any] = {}

    async def open(self) -> None:
        """Create the tab."""
        target = await self.call("Target.createTarget", url="about:blank")
        attached = await self.call(
            "Target.attachToTarget", targetId=target["targetId"], flatten=True
        )
        self._session = attached["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            await self.call(f"{domain}.enable")
        await self.begin_with(CLICK_GUARD)

    async def call(self, method: str, **parameters: Any) -> Any:
        """A command of the protocol; AssertionError if it fails."""
        found = await (await self._send(method, parameters))
        assert "error" not in found, f"{method}: {found['error']}"
        return found["result"]

    async def _send(self, method: str, parameters: Any) -> asyncio.Future[dict[str, Any]]:
        """Send a command, and return the future of its response."""
        self._number += 1
        number = self._number
        answer = self._answers[number] = asyncio.get_running_loop().create_future()
        message = {"id": number, "method": method, "params": parameters}
        if not method.startswith(BROWSER_DOMAINS):
            message["sessionId"] = self._session
        await self._socket.send_json(message)
        return answer

    async def read(self) -> None:
        """Receive the browser's messages until it exits."""
        async for message in self._socket:
            found = json.loads(message.data)
            if "id" not in found:
                self._note(found["method"], found["params"])
                if found["params"].get("type") == "beforeunload":
                    await self._agree_to_leave()
            elif not (answer := self._answers.pop(found["id"])).cancelled():
                answer.set_result(found)
        for answer in self._answers.values():
            if not answer.cancelled():
                answer.set_result({"error": "Chromium has exited"})

    async def _agree_to_leave(self) -> None:
        """Confirm the browser's question, which would block the navigation."""
        self.confirmations += 1
        await self._send("Page.handleJavaScriptDialog", {"accept": True})

    def _note(self, method: str, event: Any) -> None:
        match method:
            case "Page.frameNavigated" if "parentId" not in event["frame"]:
                self._document = event["frame"]["loaderId"]
            case "Browser.downloadWillBegin" | "Browser.downloadProgress":
                self._download.update(event)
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
        except AssertionError as error:
            text = await self.evaluate("document.body?.innerText")
            raise AssertionError(f"not within {within_s} s: {expression}\n{text}") from error

    async def go(self, address: str) -> None:
        """Open another document, and wait until it has loaded."""
        previous = self._document
        result = await self.call("Page.navigate", url=address)
        assert "errorText" not in result, f"{address}: {result['errorText']}"
        assert "loaderId" in result, f"{address} is in the current document; use go_to_fragment()"
        await self._until_replaced(previous)

    async def reload(self) -> None:
        """Open the document again, and wait until it has loaded."""
        previous = self._document
        # Page.reload uses the browser process's copy of the URL, which can lack the last change.
        await self.call("Runtime.evaluate", expression="location.reload()")
        await self._until_replaced(previous)

    @contextlib.asynccontextmanager
    async def reloading_itself(self) -> AsyncIterator[None]:
        """Wait at the block's end until the page has opened a new document."""
        previous = self._document
        yield
        await self._until_replaced(previous)

    async def _until_replaced(self, previous: str) -> None:
        await until(lambda: self._document != previous, "a new document opens", WAIT_S)
        await self.until("document.readyState === 'complete'")

    async def go_to_fragment(self, fragment: str) -> None:
        """Navigate to a fragment, even the current one, and wait until the page has handled it."""
        await self.evaluate(f"""new Promise((resolve) => {{
          history.replaceState(null, "", location.pathname + location.search);
          location.hash = {json.dumps(fragment)};
          const {{ href }} = location;
          addEventListener("hashchange", ({{ newURL }}) => newURL === href && resolve());
        }})""")

    async def begin_with(self, script: str) -> None:
        """Run JavaScript in every page that is opened from now on, before the page's own."""
        await self.call("Page.addScriptToEvaluateOnNewDocument", source=script)

    async def shows(self, *texts: str) -> None:
        """Wait until all texts are on the page."""
        for text in texts:
            await self.until(f"document.body.innerText.includes({json.dumps(text)})")

    async def click(self, selector: str, text: str = "", *, shift: bool = False) -> None:
        """Click the first visible match exactly once with the mouse, even if it moves."""
        deadline = time.monotonic() + WAIT_S
        while True:
            x, y = await self.until(f"clickGuard.aim(...{json.dumps([selector, text])})")
            event = {"x": x, "y": y, "button": "left", "modifiers": SHIFT if shift else 0}
            for kind in ("mousePressed", "mouseReleased"):
                await self.call("Input.dispatchMouseEvent", type=kind, clickCount=1, **event)
            if await self.evaluate("clickGuard.find === null"):
                return
            assert time.monotonic() < deadline, f"no click reaches {selector} {text}"

    async def download(self, selector: str, directory: Path) -> Path:
        """Click an element that saves a file, and return the file when it is complete."""
        options = {"behavior": "allow", "downloadPath": str(directory), "eventsEnabled": True}
        await self.call("Browser.setDownloadBehavior", **options)
        download = self._download = {"state": "inProgress"}
        await self.click(selector)
        await until(lambda: download["state"] != "inProgress", "the download finishes", WAIT_S)
        assert download["state"] == "completed", download
        return directory / download["suggestedFilename"]

    async def type(self, selector: str, text: str) -> None:
        """Replace the text of a field."""
        await self.until(f"""(() => {{
          const field = document.querySelector({json.dumps(selector)});
          field.focus();
          field.select();
          return document.activeElement === field;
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
        await self.until(f"innerWidth === {width} && innerHeight === {height}")

    async def screenshot(self) -> bytes:
        """Return the window's content as a PNG image."""
        return base64.b64decode((await self.call("Page.captureScreenshot"))["data"])


@contextlib.asynccontextmanager
async def _chromium(folder: Path) -> AsyncIterator[str]:
    """Run Chromium, and yield the URL of its DevTools socket."""
    # Chromium would block on a full pipe while a test is not reading it.
    with tempfile.TemporaryFile() as log:
        process = await asyncio.create_subprocess_exec(
            CHROMIUM,
            *ARGUMENTS,
            f"--user-data-dir={folder}",
            "about:blank",
            stdout=log,
            stderr=log,
            start_new_session=True,
        )

        def urls() -> list[bytes]:
            output = os.pread(log.fileno(), os.fstat(log.fileno()).st_size, 0)
            assert process.returncode is None, f"Chromium has exited: {output!r}"
            return re.findall(rb"DevTools listening on (\S+)\n", output)

        try:
            await until(urls, "Chromium starts", WAIT_S)
            yield urls()[0].decode()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()


@contextlib.asynccontextmanager
async def browser(folder: Path) -> AsyncIterator[Page]:
    """A browser with one tab, and its data in ``folder``."""
    async with (
        _chromium(folder) as url,
        aiohttp.ClientSession() as session,
        session.ws_connect(url, max_msg_size=0) as socket,
    ):
        page = Page(socket)
        reading = asyncio.create_task(page.read(), name="browser")
        try:
            await page.open()
            yield page
        finally:
            reading.cancel()
            await asyncio.wait([reading])
