"""network-multitool: network tools, and a web server that identifies its pod."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.nginx import IMAGE as NGINX
from podwire.emulator.userland.workloads.image import File, Image

_BANNER: Final = (
    "WBITT Network MultiTool (with NGINX) - $hostname - $server_addr - HTTP: ${HTTP_PORT} , "
    "HTTPS: ${HTTPS_PORT} . (Formerly praqma/network-multitool)\\n"
)
# nginx's entrypoint puts the ports in.
_SITE: Final = f"""\
server {{
    listen ${{HTTP_PORT}};
    location / {{
        default_type text/html;
        return 200 '{_BANNER}';
    }}
}}
"""


def _at_tag(image: Image, tag: str) -> Image:
    assert NGINX.at_tag is not None
    return NGINX.at_tag(image, "alpine")


IMAGE: Final = replace(
    NGINX,
    names=("wbitt/network-multitool", "praqma/network-multitool"),
    style="busybox",
    env={**NGINX.env, "HTTP_PORT": "80", "HTTPS_PORT": "443", "NGINX_ENTRYPOINT_QUIET_LOGS": "1"},
    files={**NGINX.files, "/etc/nginx/templates/default.conf.template": File(_SITE.encode())},
    at_tag=_at_tag,
    summary="a shell with network tools, and a web server that reports which pod responded",
)
