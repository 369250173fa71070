"""A registry on the host that implements the distribution protocol, optionally with tokens."""

from __future__ import annotations

import base64
import contextlib
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, Any

from tests.support.programs.image_archives import MANIFEST_TYPE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from tests.support.programs.image_archives import Made

TOKEN = "let-me-in"
# Requests for this image get no response until the registry stops.
SLOW = "slow"


class Registry:
    """The registry's content and request log; with ``login``, requests need a token."""

    def __init__(self, login: str = "") -> None:
        self.login = login
        self.images: dict[str, Made] = {}
        self.asked: list[str] = []
        self.headers: list[dict[str, str]] = []
        # Called first for each request, with its handler; True if it has responded.
        self.intercept: Callable[[Any], bool] = lambda _: False
        self.host = ""
        self.released = threading.Event()

    def push(self, name: str, made: Made) -> None:
        """Have an image."""
        self.images[name] = made

    def find(self, path: str) -> tuple[str, bytes] | None:
        """Media type and content of a path."""
        repository, kind, name = path.partition("?")[0].removeprefix("/v2/").rsplit("/", 2)
        if repository == SLOW:
            self.released.wait()
        for tagged, made in self.images.items():
            if tagged.partition(":")[0] != repository:
                continue
            if kind == "manifests" and name in (tagged.partition(":")[2], made.manifest):
                return MANIFEST_TYPE, made.blobs[made.manifest]
            if kind == "blobs" and name in made.blobs:
                return "application/octet-stream", made.blobs[name]
        return None


@contextlib.contextmanager
def serve_images(
    login: str = "", certificate: tuple[Path, Path] | None = None
) -> Iterator[Registry]:
    """Serve a registry during the block; for HTTPS, ``certificate`` names its file and key."""
    registry = Registry(login)

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def log_message(self, format: str, *args: object) -> None:
            """Nothing."""

        def answer(self, status: int, body: bytes, **headers: str) -> None:
            self.send_response(status)
            for name, value in {**headers, "Content-Length": str(len(body))}.items():
                self.send_header(name.replace("_", "-"), value)
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self) -> None:
            registry.asked.append(self.path)
            registry.headers.append(dict(self.headers))
            if registry.intercept(self):
                return
            given = self.headers.get("Authorization", "")
            if self.path.startswith("/token?"):
                wanted = f"Basic {base64.b64encode(registry.login.encode()).decode()}"
                status = 200 if given == wanted else 401
                self.answer(status, json.dumps({"token": TOKEN}).encode())
            elif registry.login and given != f"Bearer {TOKEN}":
                realm = f'Bearer realm="http://{registry.host}/token",service="test",scope="pull"'
                self.answer(401, b"{}", WWW_Authenticate=realm)
            elif (found := registry.find(self.path)) is None:
                self.answer(404, b'{"errors": [{"code": "MANIFEST_UNKNOWN"}]}')
            else:
                self.answer(200, found[1], Content_Type=found[0])

        def do_POST(self) -> None:
            self.do_GET()

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if certificate is not None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*certificate)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    registry.host = f"127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, args=(0.05,))
    thread.start()
    try:
        yield registry
    finally:
        registry.released.set()
        server.shutdown()
        thread.join()
        server.server_close()
