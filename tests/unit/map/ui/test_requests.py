"""The checks of ``podwire ui``, and the commands that correspond to its requests."""

from __future__ import annotations

import json
import queue
import shlex
import stat
import webbrowser
from pathlib import Path

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.map.ui import browser
from podwire.map.ui.access import Access, token_of
from podwire.map.ui.commands import action_arguments, command_line, probe_request

ACCESS = Access(8123, "secret")


@pytest.mark.parametrize("host", ["127.0.0.1:8123", "localhost:8123"])
def test_the_own_origin_is_accepted(host: str) -> None:
    ACCESS.check_site({"Host": host})
    ACCESS.check_site({"Host": host, "Origin": f"http://{host}"})
    with pytest.raises(StatusError, match="another origin"):
        ACCESS.check_site({"Host": host, "Origin": f"https://{host}"})


@pytest.mark.parametrize(
    "host", ["", "example.test:8123", "127.0.0.1.example.test:8123", "127.0.0.1", "127.0.0.1:81"]
)
def test_other_hosts_are_rejected(host: str) -> None:
    with pytest.raises(StatusError, match=r"must be 127\.0\.0\.1:8123"):
        ACCESS.check_site({"Host": host})


@pytest.mark.parametrize("given", ["", "secre", "secrets", "sécret", "\udcff"])
def test_other_tokens_are_rejected(given: str) -> None:
    with pytest.raises(StatusError, match="URL that 'podwire ui' printed"):
        ACCESS.check_token(given)


def test_the_token_is_a_header_or_a_subprotocol_but_no_cookie() -> None:
    assert token_of({"Authorization": "bearer secret"}) == "secret"
    assert token_of({"Sec-WebSocket-Protocol": "podwire, bearer.secret"}) == "secret"
    # aiohttp would log the subprotocols if it could select none.
    assert token_of({"Sec-WebSocket-Protocol": "bearer.secret"}) == ""
    assert token_of({"Cookie": "token=secret"}) == ""
    assert "secret" not in repr(ACCESS)


def test_commands_are_quoted_and_name_the_cluster() -> None:
    body = json.dumps({"verb": "cut", "targets": ["app in (a)", "$b"]}).encode()
    command = command_line(action_arguments(body, "podwire"))
    assert command == "podwire cut --name podwire 'app in (a)' '$b'"
    probe = {"source": "a", "target": "http://b/?x&y", "udp": True, "namespace": "shop"}
    command = command_line(probe_request(json.dumps(probe).encode()).arguments("lab"))
    assert command == f"podwire trace --name lab -n shop --udp a {shlex.quote('http://b/?x&y')}"


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (b"\xff", "not JSON"),
        (b"[]", "must be an object"),
        (b'{"verb": "down", "targets": []}', "verb: expected one of"),
        (b'{"verb": [], "targets": []}', "verb: expected one of"),
        (b'{"verb": "heal"}', "takes a list"),
        (b'{"verb": "heal", "targets": [], "only": 1}', "only: expected a name"),
        (b'{"verb": "cut", "targets": ["a"], "only": "b"}', "applies to heal"),
        (b'{"verb": "cut", "targets": ["a", "b", "c"]}', "1 to 2 names"),
        (b'{"verb": "crash", "targets": ["--name=other"]}', "expected a name"),
        (b'{"verb": "crash", "targets": ["a\\u0000"]}', "expected a name"),
        (b'{"verb": "crash", "targets": [1]}', "expected a name"),
        (b'{"verb": "cut", "targets": ["a"], "loss": 5}', "unknown field 'loss'"),
    ],
)
def test_bad_actions_are_rejected(body: bytes, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        action_arguments(body, "podwire")


@pytest.mark.parametrize("field", ["source", "target", "udp", "namespace", "version"])
def test_bad_probes_are_rejected(field: str) -> None:
    with pytest.raises(UsageError, match=f"^{field}: expected"):
        probe_request(json.dumps({"source": "a", "target": "b", field: 7}).encode())


def test_the_browser_gets_a_private_file_instead_of_the_token(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    arguments: queue.Queue[str] = queue.Queue()
    monkeypatch.setattr(webbrowser, "open", lambda uri: arguments.put(uri) or True)
    with browser.opened(ACCESS.url):
        uri = arguments.get(timeout=30)
        page = Path(uri.removeprefix("file://"))
        assert "secret" not in uri
        assert ACCESS.url in page.read_text()
        assert stat.S_IMODE(page.stat().st_mode) == 0o600
    assert not page.parent.exists()
