"""netexec's request handling: path parameters and response bodies."""

from __future__ import annotations

import datetime
import html
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.http_forwarding import canonical_name
from podwire.emulator.base.http_urls import has_scheme
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.userland.images.agnhost.core.command_line import go_int
from podwire.emulator.userland.images.agnhost.core.go_text import marshal_map, parse_port

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

# Upstream's tests dial up to 34 times in one request; more would keep answers in memory.
MAX_TRIES: Final = 1000
PROTOCOLS: Final = ("http", "udp", "sctp")


class RequestError(Exception):
    """A parameter is wrong; the message is the answer's text."""


class Dial(NamedTuple):
    """The parameters of /dial."""

    host: str
    port: int
    protocol: str
    request: str
    tries: int

    @classmethod
    def parse(cls, query: Mapping[str, str]) -> Dial:
        """Check the parameters as upstream does, in its order; raises RequestError."""
        text = query.get("tries", "")
        tries = go_int(text) if text else 1
        if tries is None:
            reason = f"strconv.Atoi: parsing {quote(text)}: invalid syntax"
            raise RequestError(f"tries parameter is invalid. {reason}")
        if tries > MAX_TRIES:
            raise RequestError(f"tries parameter is invalid. {tries} is above {MAX_TRIES}")
        if not query.get("request"):
            raise RequestError("request parameter not specified. <nil>")
        protocol = query.get("protocol", "") or "http"
        if protocol.lower() not in PROTOCOLS:
            raise RequestError(f"unsupported protocol. {protocol}")
        network = "udp" if protocol.lower() == "udp" else "tcp"
        try:
            port = parse_port(query.get("port", ""), network)
        except ValueError as error:
            raise RequestError(f"host and/or port param are invalid. {error}") from None
        return cls(query.get("host", ""), port, protocol.lower(), query["request"], tries)


def dialed(responses: Sequence[str], errors: Sequence[str], last: str) -> str:
    """The answer of /dial; upstream leaves out all responses if the last try had none."""
    found: dict[str, Sequence[str]] = {}
    if last:
        found["responses"] = responses
    if errors:
        found["errors"] = errors
    return marshal_map(found)


class Exit(NamedTuple):
    """The parameters of /exit: the exit code, and seconds for open connections and before all."""

    code: int
    timeout_s: float
    wait_s: float

    @classmethod
    def parse(cls, query: Mapping[str, str]) -> Exit:
        """Read the parameters; raises RequestError."""
        times = []
        for name in ("timeout", "wait"):
            text = query.get(name, "")
            seconds = parse_duration_s(text) if text else 0.0
            if seconds is None:
                raise RequestError(
                    f"argument '{name}' must be a valid golang duration or empty, got "
                    f"{quote(text)}\n"
                )
            times.append(max(0.0, seconds))
        text = query.get("code", "")
        code = go_int(text) if text else 0
        if code is None:
            raise RequestError(
                f"argument 'code' must be an integer [0-127] or empty, got {quote(text)}\n"
            )
        return cls(code & 0xFF, *times)


def status_code(text: str, default: int) -> int:
    """The ``code`` of /echo and /redirect; raises RequestError."""
    code = go_int(text) if text else default
    if code is None:
        raise RequestError(f"argument 'code' must be an integer or empty, got {quote(text)}\n")
    return code


def redirect_target(location: str, path: str) -> str:
    """The Location header that Go's ``http.Redirect`` makes: a relative one starts at the path."""
    if has_scheme(location) or location.startswith("/"):
        return location
    return f"{path.rpartition('/')[0]}/{location}"


def redirect_page(target: str, code: int) -> str:
    """The page that goes with a redirect."""
    title = next((each.phrase for each in HTTPStatus if each == code), "")
    return f'<a href="{html.escape(target)}">{title}</a>.\n\n'


def shell_response(output: str, status: int) -> str:
    """The answer of /shell."""
    found = {"output": output} if output else {}
    if status:
        found["error"] = f"exit status {status}"
    return marshal_map(found)


def headers_response(headers: Iterable[tuple[str, str]]) -> str:
    """All headers of a request as JSON; Go keeps Host elsewhere."""
    found: dict[str, list[str]] = {}
    for name, value in headers:
        if name.lower() != "host":
            found.setdefault(canonical_name(name), []).append(value)
    return marshal_map(found)


def datagram_response(data: bytes, hostname: str, client: str) -> tuple[str, str]:
    """The answer to a UDP command, empty for none, and the line for the log."""
    text = data.decode("utf-8", "replace").strip().lower()
    if text == "hostname":
        return hostname, "Sending udp hostName response"
    if text.startswith("echo "):
        message = text.partition(" ")[2]
        return message, f"Echoing {message} to UDP client {client}"
    if text == "clientip":
        return client, f"Sending clientip back to UDP client {client}"
    return "", f"Unknown UDP command received from {client}: {text}" if text else ""


def listen_addresses(text: str) -> list[str]:
    """The addresses of --udp-listen-addresses; raises ValueError for what is none."""
    if not text:
        return [""]
    found = set()
    for each in text.split(","):
        try:
            found.add(format_ip(parse_address(each)))
        except UsageError:
            raise ValueError(f"parseAddress: invalid address {each}") from None
    return sorted(found)


def go_time(epoch_s: float, running_s: float) -> str:
    """``time.Now()`` as Go prints it, with the seconds since the program's start."""
    moment = datetime.datetime.fromtimestamp(epoch_s, datetime.UTC)
    fraction = f".{moment:%f}".rstrip("0").rstrip(".")
    return f"{moment:%Y-%m-%d %H:%M:%S}{fraction} +0000 UTC m=+{running_s:.9f}"
