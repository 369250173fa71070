"""httpd: the official image of the Apache server."""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.httpd.core.config import ROOT
from podwire.emulator.userland.images.httpd.core.pages import NEW_PAGES, index_page
from podwire.emulator.userland.images.httpd.program import CONFIG, program
from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.workloads.image import (
    DEFAULT_ENV,
    DISTRIBUTIONS,
    ETC_FILES,
    File,
    Image,
    check_tag,
    version_of,
)

LATEST: Final = "2.4.66"
_MODULES: Final = (
    "mpm_event authn_file authn_core authz_host authz_groupfile authz_user authz_core "
    "access_compat auth_basic reqtimeout filter mime log_config env headers setenvif "
    "version unixd status autoindex dir alias"
)
_OPTIONAL: Final = "proxy proxy_http deflate expires remoteip"
_SETTINGS: Final = f"""\
User www-data
Group www-data
ServerAdmin you@example.com
#ServerName www.example.com:80

<Directory />
    AllowOverride none
    Require all denied
</Directory>

DocumentRoot "{ROOT}/htdocs"
<Directory "{ROOT}/htdocs">
    Options Indexes FollowSymLinks
    AllowOverride None
    Require all granted
</Directory>

DirectoryIndex index.html

<Files ".ht*">
    Require all denied
</Files>

ErrorLog /proc/self/fd/2
LogLevel warn
LogFormat "%h %l %u %t \\"%r\\" %>s %b \\"%{{Referer}}i\\" \\"%{{User-Agent}}i\\"" combined
LogFormat "%h %l %u %t \\"%r\\" %>s %b" common
CustomLog /proc/self/fd/1 common

TypesConfig conf/mime.types
"""
_CONFIG: Final = "\n".join(
    (
        f'ServerRoot "{ROOT}"\nListen 80\n',
        *(f"LoadModule {name}_module modules/mod_{name}.so" for name in _MODULES.split()),
        *(f"#LoadModule {name}_module modules/mod_{name}.so" for name in _OPTIONAL.split()),
        "",
        _SETTINGS,
    )
).encode()
# The times of index.html in Apache's own archives.
_OLD_PAGE_TIME: Final = 1_181_587_994.0
_NEW_PAGE_TIME: Final = 1_762_503_788.0


@functools.lru_cache(maxsize=16)
def _files(version: str) -> dict[str, File]:
    numbers = tuple(map(int, version.split(".")))
    time = _NEW_PAGE_TIME if numbers >= NEW_PAGES else _OLD_PAGE_TIME
    return {
        **ETC_FILES,
        CONFIG: File(_CONFIG, time),
        f"{ROOT}/htdocs/index.html": File(index_page(numbers), time),
    }


def _at_tag(image: Image, tag: str) -> Image:
    check_tag(tag, DISTRIBUTIONS)
    version = version_of(tag)
    version = version if version.count(".") == 2 else LATEST
    run = program(version)
    return replace(
        image,
        libc="musl" if "alpine" in tag else "glibc",
        style="busybox" if "alpine" in tag else "gnu",
        env={**image.env, "HTTPD_VERSION": version},
        programs={"httpd-foreground": run, "httpd": run},
        files=_files(version),
    )


IMAGE: Final = Image(
    names=("httpd", "public.ecr.aws/docker/library/httpd"),
    size_bytes=45_200_000,
    cmd=("httpd-foreground",),
    env={
        **DEFAULT_ENV,
        "PATH": f"{ROOT}/bin:{DEFAULT_ENV['PATH']}",
        "HTTPD_PREFIX": ROOT,
    },
    exposed_ports=("80/tcp",),
    working_dir=ROOT,
    style="gnu",
    permissions={f"{ROOT}/logs": directory()},
    at_tag=_at_tag,
    summary="the Apache web server and proxy; reads a mounted httpd.conf",
)
