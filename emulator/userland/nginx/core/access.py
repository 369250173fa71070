"""nginx's access phase: ``allow`` and ``deny``, ``auth_basic``, and ``satisfy``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.http_head import to_text
from podwire.emulator.net.addr import address_or_none, prefix_or_none, unmapped_host
from podwire.emulator.userland.nginx.core.content import why_missing
from podwire.emulator.userland.nginx.core.passwords import (
    SCHEMES,
    is_supported,
    matches,
    read_users,
)
from podwire.emulator.userland.nginx.core.variables import basic_credentials

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.response import Outcome
    from podwire.emulator.userland.nginx.core.scope import Scope
    from podwire.emulator.userland.nginx.core.visit import Visit


def rejection(visit: Visit) -> Outcome | None:
    """Return the response to a request that may not proceed, or None."""
    scope = visit.scope
    rule, realm = _rule_for_client(visit), scope.word("auth_basic", "off")
    needs_one = scope.word("satisfy", "all") == "any"
    if rule == "allow" and needs_one:
        return None
    has_users = realm != "off" and scope.one("auth_basic_user_file") is not None
    if rule == "deny" and not (needs_one and has_users):
        visit.log_error("access forbidden by rule")
        return visit.fail(403)
    return _authenticate(visit, visit.fill(realm)) if has_users else None


def _rule_for_client(visit: Visit) -> str:
    """Return ``allow`` or ``deny``, or "" if no rule matches the client."""
    scope: Scope | None = visit.scope
    while scope is not None and not scope.own.keys() & {"allow", "deny"}:
        scope = scope.parent
    for rule in scope.block if scope is not None else ():
        if rule.name in ("allow", "deny") and _is_in(visit.request.client[0], rule.args[0]):
            return rule.name
    return ""


def _is_in(client: str, network: str) -> bool:
    if network == "all":
        return True
    prefix = prefix_or_none(network, strict=False)
    return prefix is not None and address_or_none(unmapped_host(client)) in prefix


def _authenticate(visit: Visit, realm: str) -> Outcome | None:
    challenge = (("WWW-Authenticate", f'Basic realm="{realm}"'),)
    user, password = basic_credentials(visit.request)
    if not user:
        return visit.fail(401, headers=challenge)
    files, path = visit.site.files, visit.fill(visit.scope.word("auth_basic_user_file"))
    if not path.startswith("/"):
        path = f"{visit.site.config.prefix}/{path}"
    if not files.exists(path) or files.is_dir(path):
        visit.log_error(f'open() "{path}" failed ({why_missing(files, path)})')
        return visit.fail(403)
    try:
        hashed, name = read_users(files.read(path)).get(user), to_text(user)
    except PermissionError:
        visit.log_error(f'open() "{path}" failed (13: Permission denied)')
        return visit.fail(500)
    if hashed is None:
        visit.log_error(f'user "{name}" was not found in "{path}"')
    elif not is_supported(hashed):
        visit.log_error(f'the hash of user "{name}" in "{path}" is not emulated; use {SCHEMES}')
        return visit.fail(500)
    elif matches(password, hashed):
        return None
    else:
        visit.log_error(f'user "{name}": password mismatch')
    return visit.fail(401, headers=challenge)
