"""Runs ``podwire ui`` and sends it requests, as a plain HTTP client."""

from __future__ import annotations

import contextlib
import http.client
import json
import signal
import subprocess
import sys
from typing import TYPE_CHECKING, Any

from yarl import URL

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from tests.support.harness import Podwire

TIMEOUT_S = 60.0


class Ui:
    """A running ``podwire ui``; ``url`` is what it printed."""

    def __init__(self, process: subprocess.Popen[str] | None, url: str) -> None:
        self.process = process
        self.host = URL(url).host
        self.url = url
        self.port = URL(url).port
        self.token = URL(url).query["token"]

    @contextlib.contextmanager
    def open(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> Iterator[http.client.HTTPResponse]:
        """Send a request with the token, unless ``headers`` replace it."""
        usual = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body)
        connection = http.client.HTTPConnection(self.host, self.port, timeout=TIMEOUT_S)
        with contextlib.closing(connection):
            connection.request(method, path, data, {**usual, **(headers or {})})
            with connection.getresponse() as response:
                yield response

    def ask(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, Any]:
        """Return the status and the JSON of a response; of a stream, its first line."""
        with self.open(method, path, body, headers) as response:
            is_stream = response.status == 200 and method == "GET" and path.startswith("/podwire/")
            return response.status, json.loads(
                response.readline() if is_stream else response.read()
            )


@contextlib.contextmanager
def running_ui(podwire: Podwire, *options: str) -> Iterator[Ui]:
    """Start ``podwire ui --no-open``, and interrupt it afterwards."""
    with subprocess.Popen(
        [sys.executable, "-m", "podwire", "ui", "--name", podwire.name, "--no-open", *options],
        env=podwire.env,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            url = process.stdout.readline().strip()
            assert url, process.stderr.read()
            yield Ui(process, url)
        finally:
            process.send_signal(signal.SIGINT)
