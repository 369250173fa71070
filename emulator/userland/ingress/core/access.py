"""Decides who may use the rules of an Ingress; pure.

Ignoring a restriction that is not emulated would admit clients that production rejects.  So a
restriction has its effect, or its rules are *closed*: they keep their paths, so that no broader
rule gets their requests, and respond with 503, as ingress-nginx does for an invalid restriction.
"""

from __future__ import annotations

import base64
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.booleans import FALSE, TRUE
from podwire.emulator.net.addr import prefix_or_none
from podwire.emulator.userland.nginx.core.passwords import SCHEMES, is_supported, read_users

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

# Begins the body of a closed rule's response, which continues with the reason.
CLOSED: Final = "This Ingress rule is not served: "
# Begins the ``error`` of the ports in a closed Ingress's status, which continues with the setting.
STATUS_ERROR: Final = "podwire.dev/closed-by."
# Of the two spellings, ingress-nginx reads the first one that is set.
ALLOW_LISTS: Final = ("allowlist-source-range", "whitelist-source-range")
DENY_LIST: Final = "denylist-source-range"
AUTH_SECRET: Final = "auth-secret"
# The restrictions that have their effect: annotations, and the keys of the ConfigMap.
ENFORCED: Final = (
    *(*ALLOW_LISTS, DENY_LIST, "satisfy", "enable-global-auth"),
    *("auth-type", AUTH_SECRET, "auth-secret-type", "auth-realm"),
)
DEFAULT_LISTS: Final = (ALLOW_LISTS[1], DENY_LIST)
# The patterns of all other restrictions, known or not, and the values that restrict nothing.
UNENFORCED: Final[Mapping[str, tuple[str, ...]]] = {
    "auth-tls-verify-client": ("off",),
    "auth-*": (),
    "global-auth-*": (),
    "*-source-range": (),
    "block-*": (),
    "*-snippet": (),
    "limit-*-status-code": ("*",),
    "limit-conn-zone-variable": ("*",),
    "limit-*": ("0",),
    "global-rate-limit": ("0",),
    "enable-modsecurity": tuple(FALSE),
    "enable-owasp-*": tuple(FALSE),
    "proxy-ssl-verify": ("off",),
    "proxy-ssl-secret": (),
    "proxy-ssl-ciphers": (),
    "proxy-ssl-protocols": ("TLSv1.2 TLSv1.3",),
    "ssl-ciphers": (),
    "ssl-protocols": ("TLSv1.2 TLSv1.3",),
    "ssl-reject-handshake": tuple(FALSE),
    "backend-protocol": ("HTTP", "HTTPS", "AUTO_HTTP", "GRPC", "FCGI", "AJP"),
}
# These annotations restrict all rules of their hosts, also those of other Ingresses.
_OF_HOST: Final = ("auth-tls-", "server-snippet", "ssl-ciphers")
# With these keys, ingress-nginx takes the client's address from a header.
_FORWARDED: Final = ("use-forwarded-headers", "use-proxy-protocol", "enable-real-ip")
_CHOICES: Final = {
    "auth-type": ("basic",),
    "auth-secret-type": ("auth-file", "auth-map"),
    "satisfy": ("all", "any"),
}


class Closure(NamedTuple):
    """Why rules are not served; ``setting`` is an annotation without its prefix, or a key."""

    setting: str
    reason: str

    @property
    def is_for_host(self) -> bool:
        """Whether it also closes the rules that other Ingresses have for the same hosts."""
        return self.setting.startswith(_OF_HOST)


class Access(NamedTuple):
    """Who may use a rule; ``users`` is the file of basic authentication, None without that."""

    # Addresses and CIDRs of clients; an empty ``allowed`` admits all that are not denied.
    allowed: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()
    users: bytes | None = None
    realm: str = ""
    # ``satisfy any``: an allowed address or a password is enough.
    needs_only_one: bool = False
    # If set, no client is served, and the other fields do not matter.
    closure: Closure | None = None


OPEN: Final = Access()


def is_unenforced(name: str, value: str) -> bool:
    """Return whether an annotation or a key asks for a restriction that is not emulated."""
    pattern = next((each for each in UNENFORCED if fnmatchcase(name, each)), None)
    if pattern is None or not value.strip():
        return False
    return not any(fnmatchcase(value.strip().lower(), each.lower()) for each in UNENFORCED[pattern])


def annotation_closures(options: Mapping[str, str]) -> Iterator[Closure]:
    """Yield what closes an Ingress with these annotations, which have no prefix."""
    for name, value in options.items():
        if name not in ENFORCED and is_unenforced(name, value):
            yield Closure(name, f"the annotation {name} is a restriction that is not emulated")
        elif name in (*ALLOW_LISTS, DENY_LIST) and not _are_ranges(value):
            yield Closure(name, f"the annotation {name} is not a list of addresses and CIDRs")
        elif name in _CHOICES and value not in _CHOICES[name]:
            yield Closure(name, f"the annotation {name} must be {' or '.join(_CHOICES[name])} here")
    for name, other in (("auth-type", AUTH_SECRET), (AUTH_SECRET, "auth-type")):
        if name in options and not options.get(other):
            yield Closure(name, f"the annotation {name} needs the annotation {other}")


def key_closures(data: Mapping[str, str]) -> Iterator[Closure]:
    """Yield what closes all Ingresses of a controller whose ConfigMap has this data."""
    for key, value in data.items():
        if key in DEFAULT_LISTS:
            if value.strip() and not _are_ranges(value):
                yield Closure(key, f"the ConfigMap's {key} is not a list of addresses and CIDRs")
        elif is_unenforced(key, value):
            yield Closure(key, f"the ConfigMap's {key} is a restriction that is not emulated")


def ranges_of(
    options: Mapping[str, str], data: Mapping[str, str]
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the allowed and the denied ranges; an annotation replaces the ConfigMap's list."""
    own = next((options[name] for name in ALLOW_LISTS if name in options), "")
    allowed = own or data.get(ALLOW_LISTS[1], "")
    return _split(allowed), _split(options.get(DENY_LIST) or data.get(DENY_LIST, ""))


def access_of(
    options: Mapping[str, str],
    namespace: str,
    data: Mapping[str, str],
    secret_at: Callable[[str], Object | None],
) -> Access:
    """Return who may use an Ingress; ``data`` is the ConfigMap's, and ``secret_at`` takes a key."""
    is_exempt = options.get("enable-global-auth") in FALSE
    for closure in (*annotation_closures(options), *key_closures(data)):
        if not (
            is_exempt and closure.setting.startswith("global-auth-") and closure.setting in data
        ):
            return Access(closure=closure)
    allowed, denied = ranges_of(options, data)
    for key in _FORWARDED if allowed or denied else ():
        if data.get(key) in TRUE:
            reason = f"its source ranges depend on the ConfigMap's {key}, which is not emulated"
            return Access(closure=Closure(key, reason))
    access = Access(allowed, denied, needs_only_one=options.get("satisfy") == "any")
    if AUTH_SECRET not in options:
        return access
    key = f"{namespace}/{options[AUTH_SECRET].removeprefix(f'{namespace}/')}"
    users = _users(secret_at(key), is_map=options.get("auth-secret-type") == "auth-map")
    if isinstance(users, str):
        return Access(closure=Closure(AUTH_SECRET, f"the Secret of {AUTH_SECRET} {users}"))
    return access._replace(users=users, realm=options.get("auth-realm", ""))


def _users(secret: Object | None, *, is_map: bool) -> bytes | str:
    """Return the file of users in a Secret, or what is wrong with the Secret."""
    if secret is None:
        return "does not exist in the namespace of the Ingress"
    data = {key: base64.b64decode(value) for key, value in (secret.get("data") or {}).items()}
    if is_map:
        text = b"".join(b"%s:%s\n" % (user.encode(), hashed) for user, hashed in data.items())
    elif "auth" in data:
        text = data["auth"]
    else:
        return "has no key auth"
    if not all(map(is_supported, read_users(text).values())):
        return f"has a hash that is not {SCHEMES}"
    return text


def _split(text: str) -> tuple[str, ...]:
    return tuple(each.strip() for each in text.split(",") if each.strip())


def _are_ranges(text: str) -> bool:
    ranges = _split(text)
    return bool(ranges) and all(prefix_or_none(each, strict=False) is not None for each in ranges)
