"""nginx for pods that may not run as root: it listens on 8080."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images import nginx
from podwire.emulator.userland.nginx.image_files import UNPRIVILEGED_CONFIG
from podwire.emulator.userland.permissions import Permissions, directory

_MAIN: Final = "/etc/nginx/nginx.conf"
_SITE: Final = "/etc/nginx/conf.d/default.conf"
_CONFIGURATION: Final = nginx.IMAGE.files[_SITE]

IMAGE: Final = replace(
    nginx.IMAGE,
    names=("nginxinc/nginx-unprivileged", "ghcr.io/nginxinc/nginx-unprivileged"),
    exposed_ports=("8080/tcp",),
    user="101",
    files={
        **nginx.IMAGE.files,
        _MAIN: UNPRIVILEGED_CONFIG,
        _SITE: _CONFIGURATION._replace(
            data=_CONFIGURATION.data.replace(b"listen       80;", b"listen       8080;")
        ),
    },
    permissions={
        **dict.fromkeys(
            ("/etc/nginx", "/etc/nginx/conf.d", "/var/cache/nginx"), directory(0o775, 101)
        ),
        **dict.fromkeys((_MAIN, _SITE), Permissions(0o664, 101)),
    },
    summary="nginx without root, on port 8080",
)
