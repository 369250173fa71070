"""The framing of control sockets, and the comparison of the two ends' versions.

A frame is a 4-byte length, then a msgpack map.  The first request of a connection has the client's
version, so the comparison costs no round trip.  A server of another version executes none of that
connection's requests, and responds to each with its own version.

Only ``stop``, ``down`` and ``status`` work across versions.  Their requests have no version, and
the key ``method`` instead of ``call``.  Processes of 0.7.0 and earlier know only that form, so they
take every other request for one without a method, and execute none either.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Final

import msgpack

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping

# sun_path of unix(7) has 108 bytes, its NUL included; on macOS, 104.
MAX_UNIX_PATH: Final = 103 if sys.platform == "darwin" else 107
# A capture's frames and a log's chunk are far smaller; a snapshot of a large node is about 1 MB.
MAX_FRAME_BYTES: Final = 16 * 1024 * 1024
# What a server executes for a client of any version.  Their requests and responses cannot change.
ANY_VERSION_METHODS: Final = ("status", "stop", "down")
# In the error with which a process of 0.7.0 or earlier rejects a request without a method.
_NO_METHOD: Final = " method '' (this process serves: "


class OtherVersionError(UsageError):
    """A running process has another ``version``; that is None for 0.7.0 and earlier."""

    def __init__(
        self,
        version: str | None,
        subject: str = "the cluster",
        remedy: str = "restart it with this version",
    ) -> None:
        theirs = version or "0.7.0 or earlier"
        super().__init__(f"{subject} runs Podwire {theirs}, but this is {VERSION}; {remedy}")
        self.version = version


def request(number: int, method: str, params: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request for a server of this version; a connection's first ``number`` is 1."""
    message = {"id": number, "call": method, "params": params}
    return {**message, "version": VERSION} if number == 1 else message


def any_version_request(number: int, method: str, params: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request for one of ``ANY_VERSION_METHODS``."""
    return {"id": number, "method": method, "params": params}


def method_of(message: Mapping[str, Any], client_version: object) -> str | None:
    """Return the method of a request; None if a client of that version may not call it."""
    if client_version == VERSION:
        return str(message.get("call", ""))
    method = message.get("method")
    return str(method) if method in ANY_VERSION_METHODS else None


def version_rejection(number: int) -> dict[str, Any]:
    """Return the response to a request that has no ``method_of``."""
    error = f"the cluster runs Podwire {VERSION}; use that version, or restart it with yours"
    return {"id": number, "error": error, "usage": True, "server_version": VERSION}


def check_version(response: Mapping[str, Any]) -> None:
    """Raise OtherVersionError if a server of another version has rejected the request."""
    if "server_version" in response:
        raise OtherVersionError(str(response["server_version"]))
    if _NO_METHOD in str(response.get("error")):
        raise OtherVersionError(None)


def request_frame(method: str, params: Mapping[str, Any]) -> bytes:
    """The first request of a connection that its method takes over."""
    return frame(request(1, method, params))


def frame(message: Mapping[str, Any]) -> bytes:
    """A message as it is sent; PodwireError if it is longer than the other end accepts."""
    body: bytes = msgpack.packb(message, use_bin_type=True)
    if len(body) > MAX_FRAME_BYTES:
        raise PodwireError(too_long(len(body)))
    return len(body).to_bytes(4, "big") + body


def too_long(size: int) -> str:
    """Why a message of this size is rejected."""
    return f"a message of {size} bytes is too long for a control socket (at most {MAX_FRAME_BYTES})"
