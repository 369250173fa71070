"""kubectl's error messages when the API server rejects a request or does not respond."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux

if TYPE_CHECKING:
    from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError

_REASONS: Final = {
    linux.EHOSTUNREACH: "connect: no route to host",
    linux.ENETUNREACH: "connect: network is unreachable",
    linux.ECONNRESET: "read: connection reset by peer",
}


def describe_api_error(error: ApiError, doing: str = "") -> str:
    """The lines for a failure Status; ``doing`` is such as ``error when creating "web.yaml"``."""
    details = error.details
    before = f"{doing}: " if doing else ""
    if error.reason == "Invalid" and details.get("kind") and not doing:
        causes = [
            f"{cause.get('field')}: {cause.get('message')}" for cause in details.get("causes") or ()
        ]
        what = f'The {details["kind"]} "{details.get("name", "")}" is invalid'
        if len(causes) == 1:
            return f"{what}: {causes[0]}\n"
        return "\n* ".join((f"{what}: " if causes else what, *causes)) + "\n"
    if error.reason == "Unauthorized":
        return "error: You must be logged in to the server (Unauthorized)\n"
    reason = f" ({error.reason})" if error.reason else ""
    return f"Error from server{reason}: {before}{error.message}\n"


def describe_silence(error: ApiUnreachableError, server: str) -> str:
    """The line for a server that does not answer; ``server`` is its URL."""
    address = server.partition("://")[2].rstrip("/")
    if linux.errno_of(error) == linux.ECONNREFUSED:
        return (
            f"The connection to the server {address} was refused - did you specify the right host "
            "or port?\n"
        )
    if error.tls_failure is not None:
        return f"Unable to connect to the server: {error.tls_failure}\n"
    reason = _REASONS.get(linux.errno_of(error), "i/o timeout")
    return f"Unable to connect to the server: dial tcp {address}: {reason}\n"
