"""The measurements of a transfer, and curl's ``--write-out``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from podwire.emulator.base.http_urls import resolved, with_scheme

_ITEM: Final = re.compile(r"%%|%\{([^}]*)\}|\\[nrt]")
_ESCAPES: Final = {"%%": "%", "\\n": "\n", "\\r": "\r", "\\t": "\t"}
_STREAMS: Final = ("stdout", "stderr")


@dataclass(slots=True)
class Transfer:
    """One attempt to transfer a URL to ``output``; times are seconds since its start."""

    url: str
    started: float
    output: str = ""
    method: str = ""
    status: int = 0
    version: str = "0"
    remote_ip: str = ""
    remote_port: int = 0
    local: tuple[str, int] = ("", 0)
    size: int = 0
    sent: int = 0
    header_size: int = 0
    request_size: int = 0
    is_resolving: bool = False
    lookup_s: float = 0.0
    connect_s: float = 0.0
    handshake_s: float = 0.0
    pretransfer_s: float = 0.0
    first_byte_s: float = 0.0
    redirect_s: float = 0.0
    total_s: float = 0.0
    connects: int = 0
    redirects: int = 0
    content_type: str = ""
    location: str = ""
    retry_after_s: int = 0
    exit_code: int = 0
    error: str = ""


def _variables(transfer: Transfer) -> dict[str, object]:
    url = with_scheme(transfer.url)
    redirect = transfer.location and resolved(url, transfer.location)
    return {
        "http_code": f"{transfer.status:03d}",
        "response_code": f"{transfer.status:03d}",
        "http_version": transfer.version.removesuffix(".0"),
        "method": transfer.method,
        "url_effective": transfer.url,
        "redirect_url": redirect,
        "filename_effective": transfer.output,
        "remote_ip": transfer.remote_ip,
        "remote_port": transfer.remote_port,
        "local_ip": transfer.local[0],
        "local_port": transfer.local[1],
        "size_download": transfer.size,
        "size_upload": transfer.sent,
        "size_header": transfer.header_size,
        "size_request": transfer.request_size,
        "speed_download": int(transfer.size / (transfer.total_s or 1)),
        "speed_upload": int(transfer.sent / (transfer.total_s or 1)),
        "time_namelookup": f"{transfer.lookup_s:.6f}",
        "time_connect": f"{transfer.connect_s:.6f}",
        "time_appconnect": f"{transfer.handshake_s:.6f}",
        "time_pretransfer": f"{transfer.pretransfer_s:.6f}",
        "time_starttransfer": f"{transfer.first_byte_s:.6f}",
        "time_redirect": f"{transfer.redirect_s:.6f}",
        "time_total": f"{transfer.total_s:.6f}",
        "num_redirects": transfer.redirects,
        "num_connects": transfer.connects,
        "content_type": transfer.content_type,
        "exitcode": transfer.exit_code,
        "errormsg": transfer.error,
    }


def unsupported_variable(template: str) -> str:
    """Return the first variable of a template that has no value here, or ""."""
    known = {*_variables(Transfer("", 0.0)), *_STREAMS, ""}
    return next((name for name in _ITEM.findall(template) if name not in known), "")


def render_write_out(template: str, transfer: Transfer) -> tuple[str, str]:
    """Expand the variables and escapes; returns the text for standard output and error."""
    values = _variables(transfer)
    texts, stream, at = dict.fromkeys(_STREAMS, ""), "stdout", 0
    for item in _ITEM.finditer(template):
        texts[stream] += template[at : item.start()]
        at = item.end()
        if item[1] in _STREAMS:
            stream = item[1]
        else:
            texts[stream] += _ESCAPES.get(item[0]) or str(values.get(item[1], ""))
    texts[stream] += template[at:]
    return texts["stdout"], texts["stderr"]
