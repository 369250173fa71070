"""Renders the nginx configuration from the rules.

All user input is quoted; ``$`` is special only in the target of a rewrite.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.booleans import TRUE
from podwire.emulator.userland.ingress.core.access import CLOSED
from podwire.emulator.userland.ingress.core.rules import ANY_HOST

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.userland.ingress.core.access import Access
    from podwire.emulator.userland.ingress.core.rules import Backend, Host, Rule

HEALTH_PORT: Final = 10254
CERTIFICATES: Final = "/etc/ingress-controller/ssl"
FAKE_CERTIFICATE: Final = f"{CERTIFICATES}/default-fake-certificate.pem"
USERS: Final = "/etc/ingress-controller/auth"
_HEAD: Final = """\
# Written by the Ingress controller; changes are lost.
events { worker_connections 16384; }
http {
  include /etc/nginx/mime.types;
  default_type text/html;
  server_tokens off;
  log_format upstreaminfo '$remote_addr - $remote_user [$time_local] "$request" $status \
$body_bytes_sent "$http_referer" "$http_user_agent" $request_length $request_time \
[$proxy_upstream_name] [] $upstream_addr $upstream_response_length $upstream_response_time \
$upstream_status $request_id';
  access_log /dev/stdout upstreaminfo;
  error_log /dev/stderr notice;
"""
_HEADERS: Final = """\
      proxy_set_header Host {host};
      proxy_set_header X-Request-ID $request_id;
      proxy_set_header X-Real-IP $remote_addr;
      proxy_set_header X-Forwarded-For $remote_addr;
      proxy_set_header X-Forwarded-Host $http_host;
      proxy_set_header X-Forwarded-Port $server_port;
      proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header X-Forwarded-Scheme $scheme;
      proxy_set_header X-Scheme $scheme;
      proxy_http_version 1.1;
      proxy_redirect off;
"""


def quoted(text: str) -> str:
    """Text of a user as one word of the configuration."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _url(text: str) -> str:
    """A URL in which ``$`` is no variable."""
    return quoted(text.replace("$", "%24"))


def users_file(users: bytes) -> str:
    """Return the path of a file of users, which changes with its content."""
    return f"{USERS}/{hashlib.sha256(users).hexdigest()[:16]}.passwd"


def configuration(
    hosts: Iterable[Host], certificates: Mapping[str, str], directives: Iterable[str] = ()
) -> str:
    """The text of nginx.conf; ``certificates`` are files by the keys of Secrets.

    ``directives`` are added to the ``http`` block.
    """
    hosts = [*hosts]
    backends: dict[str, Backend] = {}
    for host in hosts:
        for rule in host.rules:
            if rule.backend is not None and rule.backend.addresses:
                backends[rule.backend.name] = rule.backend
    parts = [_HEAD, *(f"  {each}\n" for each in directives)]
    for backend in backends.values():
        servers = "".join(f" server {address};" for address in backend.addresses)
        parts.append(f"  upstream {quoted(backend.name)} {{{servers} }}\n")
    parts += [_server(host, certificates) for host in hosts]
    parts.append(
        f"  server {{ listen {HEALTH_PORT}; listen [::]:{HEALTH_PORT}; access_log off;\n"
        '    location = /healthz { return 200 "ok"; }\n    location / { return 404; }\n  }\n}\n'
    )
    return "".join(parts)


def _server(host: Host, certificates: Mapping[str, str]) -> str:
    is_default = " default_server" if host.name == ANY_HOST else ""
    certificate = certificates.get(host.secret, FAKE_CERTIFICATE)
    lines = [
        f"  server {{\n    server_name {quoted(host.name)};\n",
        f"    listen 80{is_default};\n    listen 443{is_default} ssl;\n",
        f"    listen [::]:80{is_default};\n    listen [::]:443{is_default} ssl;\n",
        f"    ssl_certificate {quoted(certificate)};\n",
        f"    ssl_certificate_key {quoted(certificate)};\n",
        '    set $proxy_upstream_name "-";\n',
    ]
    uses_regex = any(
        "rewrite-target" in rule.options or rule.options.get("use-regex") == "true"
        for rule in host.rules
    )
    rules = sorted(host.rules, key=lambda rule: len(rule.path), reverse=True)
    taken: dict[str, None] = {}
    for rule in rules:
        for place in _places(rule, is_regex=uses_regex):
            # An exact path comes before a prefix that is the same without its last slash.
            if place not in taken:
                taken[place] = None
                lines.append(f"    location {place} {{\n{_actions(rule, host)}    }}\n")
    if not {"/", quoted("/"), f"~* {quoted('^/')}"} & taken.keys():
        name = '      set $proxy_upstream_name "upstream-default-backend";\n'
        lines.append(f"    location / {{\n{name}      return 404;\n    }}\n")
    return "".join([*lines, "  }\n"])


def _places(rule: Rule, *, is_regex: bool) -> list[str]:
    path = rule.path
    if is_regex:
        end = "$" if rule.kind == "Exact" else ""
        return [f"~* {quoted(f'^{path}{end}')}"]
    if rule.kind == "Exact":
        return [f"= {quoted(path)}"]
    if rule.kind == "Prefix" and path != "/":
        # /foo matches /foo and /foo/bar, but not /foobar.
        directory = path.rstrip("/")
        return [f"= {quoted(directory)}", quoted(f"{directory}/")]
    return [quoted(path)]


def _access(access: Access) -> Iterator[str]:
    """Yield the directives of the access phase; the first rule that matches a client applies."""
    yield from (f"deny {quoted(each)}" for each in access.denied)
    yield from (f"allow {quoted(each)}" for each in access.allowed)
    if access.allowed:
        yield "deny all"
    if access.users is not None:
        # The realm "off" would disable authentication.
        realm = "Off" if access.realm == "off" else " ".join(access.realm.split())
        yield f"auth_basic {_url(realm)}"
        yield f"auth_basic_user_file {users_file(access.users)}"
        yield 'proxy_set_header Authorization ""'
    if access.needs_only_one:
        yield "satisfy any"


def _actions(rule: Rule, host: Host) -> str:
    options, backend = rule.options, rule.backend
    name = "upstream-default-backend" if backend is None else backend.name
    lines = [f"      set $proxy_upstream_name {quoted(name)};\n"]
    if closure := rule.access.closure:
        body = _url(f"{CLOSED}{closure.reason}\n")
        return "".join([*lines, f"      default_type text/plain;\n      return 503 {body};\n"])
    lines += (f"      {directive};\n" for directive in _access(rule.access))
    secure = options.get("force-ssl-redirect") in TRUE or (
        host.secret and options.get("ssl-redirect", "true") in TRUE
    )
    if secure:
        lines.append("      if ($scheme = http) { return 308 https://$host$request_uri; }\n")
    for option, status in (("permanent-redirect", 301), ("temporal-redirect", 302)):
        if target := options.get(option):
            return "".join([*lines, f"      return {status} {_url(target)};\n"])
    if (root := options.get("app-root")) and rule.path == "/":
        lines.append(f"      if ($uri = /) {{ return 302 {_url(root)}; }}\n")
    if backend is None or not backend.addresses:
        # Without the Service the controller appears absent.
        return "".join([*lines, "      return 503;\n"])
    if target := options.get("rewrite-target"):
        pattern = quoted(f"(?i){rule.path}")
        lines.append(f"      rewrite {pattern} {quoted(target)} break;\n")
    for option, directive, unit in (
        ("proxy-body-size", "client_max_body_size", ""),
        ("proxy-read-timeout", "proxy_read_timeout", "s"),
        ("proxy-connect-timeout", "proxy_connect_timeout", "s"),
    ):
        if option in options:
            lines.append(f"      {directive} {options[option]}{unit};\n")
    vhost = options.get("upstream-vhost")
    lines.append(_HEADERS.format(host=_url(vhost) if vhost else "$http_host"))
    scheme = "https" if options.get("backend-protocol", "").upper() == "HTTPS" else "http"
    return "".join([*lines, f"      proxy_pass {quoted(f'{scheme}://{name}')};\n"])
