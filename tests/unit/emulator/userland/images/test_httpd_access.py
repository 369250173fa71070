"""Restrictions that the httpd image cannot enforce do not let requests through."""

from __future__ import annotations

import re
import time

import pytest

from podwire.emulator.userland.images.httpd.core.config import load
from podwire.emulator.userland.images.httpd.core.site import HttpdSite, RequestInfo, SiteResponse
from podwire.emulator.userland.images.httpd.core.syntax import ConfigError
from podwire.emulator.userland.shell.files import MemoryFiles

MODULES = ("mpm_event", "authz_core", "access_compat", "dir", "proxy")


def status_of(path: str, sections: str) -> int:
    files = MemoryFiles(time.time, directories=("/www", "/www/a", "/www/b"))
    loaded = "".join(f"LoadModule {name}_module mod_{name}.so\n" for name in MODULES)
    files.write("/www/conf", f"{loaded}Listen 80\nDocumentRoot /www\n{sections}\n".encode())
    for name in ("a/index.html", "a/.htaccess", "b/index.html"):
        files.write(f"/www/{name}", b"Require all denied")
    site = HttpdSite(load(files, "/www/conf", re.compile), files, (2, 4, 65))
    response = site.respond(RequestInfo("GET", path, {}, "10.0.0.1", 80))
    return response.status if isinstance(response, SiteResponse) else 200


@pytest.mark.parametrize(
    "rule",
    [
        "Require valid-user",
        "Require expr false",
        "Require ip nonsense",
        "<RequireAll>\nRequire all granted\nRequire not host example.org\n</RequireAll>",
        "Deny from example.org",
        "Deny from env=bad",
        "Satisfy any",
        "AuthMerging And",
    ],
)
def test_a_rule_that_is_not_emulated_is_an_error(rule: str) -> None:
    with pytest.raises(ConfigError, match="does not emulate this access rule"):
        status_of("/b/", f"<Location />\n{rule}\n</Location>")


def test_an_htaccess_file_fails_its_directory_if_it_would_be_read() -> None:
    section = "<Directory /www>\nAllowOverride {}\n</Directory>"
    paths = ("/a/", "/a/index.html", "/b/")
    assert [status_of(path, section.format("All")) for path in paths] == [500, 500, 200]
    assert [status_of(path, section.format("None")) for path in paths] == [200, 200, 200]


def test_the_rules_of_an_index_apply_to_its_directory() -> None:
    assert status_of("/b/", "<Files index.html>\nRequire all denied\n</Files>") == 403


def test_a_proxy_section_restricts_only_proxied_requests() -> None:
    sections = "ProxyPass /api http://backend/\n<Proxy *>\nDeny from 10\n</Proxy>"
    assert [status_of(path, sections) for path in ("/api/x", "/b/")] == [403, 200]


@pytest.mark.parametrize("limit", ["Body", "Fields", "FieldSize", "Line"])
def test_a_limit_on_requests_is_an_error(limit: str) -> None:
    assert status_of("/b/", "LimitRequestBody 0") == 200
    with pytest.raises(ConfigError, match="does not emulate this limit"):
        status_of("/b/", f"LimitRequest{limit} 100")
