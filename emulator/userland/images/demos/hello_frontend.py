"""hello-frontend: nginx that passes requests to the Service ``hello``."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.nginx import IMAGE as NGINX
from podwire.emulator.userland.workloads.image import File, Image

_VERSION: Final = "1.17.3"
_SITE: Final = b"""\
upstream Backend {
    server hello;
}
server {
    listen 80;
    location / {
        proxy_pass http://Backend;
    }
}
"""


def _at_tag(image: Image, tag: str) -> Image:
    assert NGINX.at_tag is not None
    return NGINX.at_tag(image, _VERSION)


IMAGE: Final = replace(
    NGINX,
    names=("gcr.io/google-samples/hello-frontend",),
    files={**NGINX.files, "/etc/nginx/conf.d/default.conf": File(_SITE)},
    at_tag=_at_tag,
    summary="nginx in front of the Service hello",
)
