"""nginx for pods that may not run as root: it listens on 8080."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images import nginx

_SITE: Final = "/etc/nginx/conf.d/default.conf"
_CONFIGURATION: Final = nginx.IMAGE.files[_SITE]

IMAGE: Final = replace(
    nginx.IMAGE,
    names=("nginxinc/nginx-unprivileged", "ghcr.io/nginxinc/nginx-unprivileged"),
    exposed_ports=("8080/tcp",),
    user="101",
    files={
        **nginx.IMAGE.files,
        _SITE: _CONFIGURATION._replace(
            data=_CONFIGURATION.data.replace(b"listen       80;", b"listen       8080;")
        ),
    },
    summary="nginx without root, on port 8080",
)
