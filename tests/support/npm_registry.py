"""An npm registry on loopback with one package, and an environment that has no other settings."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.server
import io
import json
import os
import tarfile
import threading
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from podwire.apps.learn.site import download, npm

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    import pytest

NAME: Final = "@scope/tool"
VERSION: Final = "1.0.0"
ARCHIVE_PATH: Final = "/npm/@scope/tool/-/tool-1.0.0.tgz"


class _Handler(http.server.BaseHTTPRequestHandler):
    server: Registry

    def do_GET(self) -> None:
        path = unquote(self.path)
        self.server.requests.append((path, self.headers["Authorization"]))
        body = self.server.data if path.endswith(".tgz") else self.server.metadata()
        self.send_response(self.server.status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        with contextlib.suppress(OSError):  # the client does not read the body of an error
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Registry(http.server.ThreadingHTTPServer):
    """Serves the archive ``data`` with ``status``; it can also play a proxy for a registry."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}/npm"
        self.status = 200
        # The path and the Authorization header of each request.
        self.requests: list[tuple[str, str | None]] = []
        self._monkeypatch = monkeypatch
        self.publish("package/lib/tool.js")

    def publish(self, path: str, kind: bytes = tarfile.REGTYPE) -> None:
        """Serve and pin an archive with this member."""
        manifest = json.dumps({"name": NAME, "version": VERSION}).encode()
        members = [("package/package.json", tarfile.REGTYPE, manifest), (path, kind, b"code")]
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for name, member_type, content in members:
                member = tarfile.TarInfo(name)
                member.type, member.size = member_type, len(content)
                archive.addfile(member, io.BytesIO(content))
        self.data = buffer.getvalue()
        digest = base64.b64encode(hashlib.sha512(self.data).digest()).decode()
        self._monkeypatch.setitem(npm.PINS, NAME, npm.Pin(VERSION, f"sha512-{digest}"))

    def metadata(self) -> bytes:
        """Return the document in which npm finds the archive's URL."""
        dist = {"tarball": f"http://{self.address}{ARCHIVE_PATH}"}
        release = {"name": NAME, "version": VERSION, "dist": dist}
        return json.dumps({"name": NAME, "versions": {VERSION: release}}).encode()


@contextlib.contextmanager
def serving(monkeypatch: pytest.MonkeyPatch) -> Iterator[Registry]:
    with Registry(monkeypatch) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@contextlib.contextmanager
def public_registry(home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Registry]:
    """Replace the public registry, for a user with an empty home and without a proxy."""
    for name in [*os.environ]:
        if name.lower().startswith("npm_config_") or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    for name in ("XDG_CACHE_HOME", "HOME"):
        monkeypatch.setenv(name, str(home))
    monkeypatch.chdir(home)
    with serving(monkeypatch) as server:
        monkeypatch.setattr(download, "REGISTRY", server.url)
        yield server
