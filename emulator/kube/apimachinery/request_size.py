"""The size limit of a request's line and headers; ``exec`` passes its command in the URL."""

from __future__ import annotations

from typing import Any, Final

from podwire.emulator.kube.apimachinery.status import StatusError

# MaxHeaderBytes of kube-apiserver and the kubelet.
MAX_HEAD_BYTES: Final = 1024 * 1024
# Options of aiohttp's servers.  Its parser rejects a longer line without a Status, so it accepts
# any command line of Linux (2 MiB), percent-encoded.  The limit of headers applies to each one.
PARSER_LIMITS: Final[dict[str, Any]] = {
    "max_line_size": 7 * MAX_HEAD_BYTES,
    "max_field_size": MAX_HEAD_BYTES // 8,
    # As in Go, a compressed body stays compressed, so proxies can pass it on.
    "auto_decompress": False,
}


def check_url_size(url: str) -> None:
    """Raise StatusError 431 if a percent-encoded URL exceeds the limit."""
    if len(url) > MAX_HEAD_BYTES:
        raise StatusError(
            431,
            "RequestEntityTooLarge",
            f"the request's URL has {len(url)} bytes, and the limit is {MAX_HEAD_BYTES}; "
            "pass a long script on standard input",
        )
