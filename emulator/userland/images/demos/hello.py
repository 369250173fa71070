"""NGINX's demo: shows which server responded."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.nginx import IMAGE as NGINX
from podwire.emulator.userland.workloads.image import File, Image

_FIELDS: Final = (
    ("Server address", "$server_addr:$server_port"),
    ("Server name", "$hostname"),
    ("Date", "$time_local"),
    ("URI", "$request_uri"),
    ("Request ID", "$request_id"),
)
_TEXT: Final = "".join(f"{name}: {value}\\n" for name, value in _FIELDS)
_PAGE: Final = (
    "<!DOCTYPE html><html><head><title>Hello World</title></head><body><h1>Hello</h1>"
    + "".join(f"<p>{name}: <b>{value}</b></p>" for name, value in _FIELDS)
    + "</body></html>\\n"
)


def _site(kind: str, text: str) -> dict[str, File]:
    site = f"""server {{
    listen 80;
    location / {{
        default_type {kind};
        expires -1;
        return 200 '{text}';
    }}
}}
"""
    return {"/etc/nginx/conf.d/default.conf": File(site.encode())}


def _at_tag(image: Image, tag: str) -> Image:
    assert NGINX.at_tag is not None
    site = _site("text/plain", _TEXT) if "plain-text" in tag else _site("text/html", _PAGE)
    return NGINX.at_tag(replace(image, files={**image.files, **site}), "alpine")


IMAGE: Final = replace(
    NGINX,
    names=("nginxdemos/hello",),
    at_tag=_at_tag,
    summary="reports which pod responded, as HTML or (tag plain-text) as text",
)
