"""The python image compared with this Python's ``http.server``: the same requests and files."""

from __future__ import annotations

import asyncio
import contextlib
import http.server
import io
import os
import re
import socket
import sys
import threading
from functools import partial
from typing import TYPE_CHECKING

from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.programs.image_pods import ImagePods

MTIME = 1_525_874_322
FILES = {
    "a.txt": b"text\n",
    "B.html": b"<p>",
    "with space & more": b"x",
    "sub/index.html": b"index\n",
    "empty/deep/page.json": b"{}",
    "archive.tar.gz": b"\x1f\x8b",
}
REQUESTS = (
    "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    "HEAD / HTTP/1.0\r\n\r\n",
    "GET /a.txt HTTP/1.0\r\n\r\n",
    "HEAD /a.txt HTTP/1.0\r\n\r\n",
    "GET /archive.tar.gz HTTP/1.0\r\n\r\n",
    "GET /with%20space%20&%20more HTTP/1.0\r\n\r\n",
    "GET /sub HTTP/1.0\r\n\r\n",
    "GET /sub?x=1 HTTP/1.0\r\n\r\n",
    "GET /sub/ HTTP/1.0\r\n\r\n",
    "GET /empty/ HTTP/1.0\r\n\r\n",
    "GET /empty/deep/page.json HTTP/1.0\r\n\r\n",
    "GET /a.txt/ HTTP/1.0\r\n\r\n",
    "GET /nope HTTP/1.0\r\n\r\n",
    "GET //sub/../a.txt#part HTTP/1.0\r\n\r\n",
    "GET /../../etc/passwd HTTP/1.0\r\n\r\n",
    "GET /%2e%2e/%2e%2e/etc/passwd HTTP/1.0\r\n\r\n",
    "POST /a.txt HTTP/1.0\r\nContent-Length: 1\r\n\r\nx",
    "DELETE /a\x07b HTTP/1.0\r\n\r\n",
    "GET /a.txt HTTP/3.0\r\n\r\n",
    "GET /a.txt HTTP/x\r\n\r\n",
    "GET /a.txt one two\r\n\r\n",
    "GET /a.txt\r\n\r\n",
    "PUT /a.txt\r\n\r\n",
    "garbage\r\n",
    f"GET /{'x' * 70000} HTTP/1.0\r\n\r\n",
    f"GET / HTTP/1.0\r\nX: {'x' * 70000}\r\n\r\n",
    "GET / HTTP/1.0\r\n" + "X: y\r\n" * 120 + "\r\n",
    "GET /a.txt HTTP/1.0\r\nIf-Modified-Since: Wed, 09 May 2018 13:58:42 GMT\r\n\r\n",
    "GET /a.txt HTTP/1.0\r\nIf-Modified-Since: Wed, 09 May 2018 13:58:41 GMT\r\n\r\n",
    "GET /a.txt HTTP/1.0\r\nIf-Modified-Since: yesterday\r\n\r\n",
)


def masked(answer: bytes) -> str:
    """Mask the date and the version in a response."""
    text = re.sub(r"(?m)^(Date|Server): .*\r$", r"\1", answer.decode("latin-1"))
    return re.sub(r"(?m)^\S+ - - \[[^]]*\] ", "", text)


@contextlib.contextmanager
def real_server(root: Path) -> Iterator[int]:
    handler = partial(http.server.SimpleHTTPRequestHandler, directory=str(root))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            thread.join()


def ask_real(port: int, request: str) -> bytes:
    with socket.create_connection(("127.0.0.1", port), timeout=60) as client:
        client.sendall(request.encode("latin-1"))
        client.shutdown(socket.SHUT_WR)
        answer = b""
        with contextlib.suppress(ConnectionResetError):
            while part := client.recv(65536):
                answer += part
        return answer


def test_responses_and_log_lines_match_the_real_server(tmp_path: Path) -> None:
    for name, data in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
        os.utime(tmp_path / name, (MTIME, MTIME))
    log = io.StringIO()
    with real_server(tmp_path) as port, contextlib.redirect_stderr(log):
        expected = [ask_real(port, request) for request in REQUESTS]
    found: list[bytes] = []
    said: list[str] = []

    async def scenario(pods: ImagePods) -> None:
        pods.mounted = {f"/site/{name}": (data, MTIME) for name, data in FILES.items()}
        image = "python:{}.{}.{}".format(*sys.version_info)
        pod = pods.run(image, "python3", "-m", "http.server", "--directory", "/site")
        await asyncio.sleep(0.01)
        for request in REQUESTS:
            reader, writer = await pods.client.open_connection(pod.ip, 8000)
            writer.write(request.encode("latin-1"))
            writer.write_eof()
            found.append(await reader.read())
            writer.close()
        said.append(pod.log)

    in_virtual_time(scenario)
    for request, mine, real in zip(REQUESTS, found, expected, strict=True):
        assert masked(mine) == masked(real), request[:100]
    assert masked(said[0].encode()) == masked(log.getvalue().encode())
