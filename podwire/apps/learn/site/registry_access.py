"""Derives from npm's settings where a package is, and how to reach and authenticate to that place.

No message contains a setting's value, except for paths and for the registry's URL without its
password and with its variables unexpanded.

A registry must serve ``PACKAGE/-/NAME-VERSION.tgz``.  Its credentials are not sent after a redirect
to another scheme, host or port.  Without a setting, the proxy is that of the environment, and the
trusted CAs are the system's plus ``NODE_EXTRA_CA_CERTS``.
"""

from __future__ import annotations

import base64
import os
import re
import ssl
import urllib.request
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

from podwire.apps.learn.site.npmrc import Setting, path_of, text_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text import base64url

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.apps.learn.site.npmrc import Settings

DEFAULT_REGISTRY: Final = "https://registry.npmjs.org"
# Milliseconds, except for the first two.  All but the timeout are npm's defaults.
_NUMBERS: Final = {
    "fetch-retries": 2,
    "fetch-retry-factor": 10,
    "fetch-retry-mintimeout": 10_000,
    "fetch-retry-maxtimeout": 60_000,
    "fetch-timeout": 60_000,
}
_UNSCOPED: Final = "a credential needs its registry in front, as in //HOST/PATH/:_authToken"
_IGNORED: Final = {
    **dict.fromkeys(("_auth", "_authToken", "_authtoken", "_password"), _UNSCOPED),
    **dict.fromkeys(("cert", "key"), "use //HOST/PATH/:certfile and //HOST/PATH/:keyfile"),
    "local-address": "the export cannot choose its source address",
}


class Retries(NamedTuple):
    """How often a failed download is repeated, and after which pauses."""

    limit: int
    factor: float
    min_s: float
    max_s: float

    def pause_s(self, previous_s: float | None) -> float:
        """Return the pause after ``previous_s``, which is None before the first retry."""
        return min(self.min_s if previous_s is None else previous_s * self.factor, self.max_s)


class RegistryAccess:
    """The URL of one file of a package, and the settings that apply to it."""

    def __init__(
        self, settings: Settings, package: str, file: str, warn: Callable[[str], None]
    ) -> None:
        """Raise PodwireError if the registry's URL is invalid."""
        self._settings = settings
        self._warn = warn
        scope = package.partition("/")[0]
        keys = [key for key in (f"{scope}:registry", "registry") if text_of(settings, key)]
        registry = settings[keys[0]] if keys else Setting(DEFAULT_REGISTRY, DEFAULT_REGISTRY, "")
        url = parse_url(f"{registry.value.rstrip('/')}/{package}/-/{file}")
        if url is None:
            raise PodwireError(
                f"{registry.origin}: invalid registry: its URL must start with https:// or "
                "http://, have a valid host and port, and use only variables that are set"
            )
        self.url = url
        without_password = re.sub(r"(?<=//)[^/]*@", "", registry.written)
        self.shown = f"{without_password.rstrip('/')}/{package}/-/{file}"
        for key, reason in _IGNORED.items():
            if text_of(settings, key):
                self._ignore(key, reason)

    def _ignore(self, key: str, reason: str) -> None:
        name = key.rpartition(":")[2]
        self._warn(f"{self._settings[key].origin}: {name} is ignored: {reason}")

    def is_registry(self, url: SplitResult) -> bool:
        """Return whether a URL has the registry's scheme, host and port."""
        return _origin(url) == _origin(self.url)

    def _credential_prefixes(self) -> list[str]:
        """Return the prefixes that a credential's key may have, the longest path first."""
        scheme, _, port = _origin(self.url)
        host = self.url.netloc.rpartition("@")[2].lower()
        if port == _default_port(scheme):
            host = host.removesuffix(f":{port}")
        segments = self.url.path.split("/")
        paths = ["/".join(segments[:count]) for count in range(len(segments), 0, -1)]
        return [f"//{host}{path}{slash}:" for path in paths for slash in ("/", "")]

    def authorization(self) -> str | None:
        """Return the Authorization header for the registry; raises PodwireError."""
        for prefix in self._credential_prefixes():
            if token := self._secret(f"{prefix}_authToken"):
                return f"Bearer {token}"
            if encoded := self._secret(f"{prefix}_auth"):
                return f"Basic {encoded}"
            user = text_of(self._settings, f"{prefix}username")
            if user and (password := self._secret(f"{prefix}_password")):
                return _basic(f"{user}:".encode() + self._decode_password(password, prefix))
        return basic_authorization(self.url)

    def _secret(self, key: str) -> str:
        text = text_of(self._settings, key)
        if "${" in text:
            self._ignore(key, "it uses a variable that is not set")
            return ""
        if not (text.isascii() and text.isprintable()):
            raise PodwireError(
                f"{self._settings[key].origin}: the credential has characters that HTTP does not "
                "allow; copy it again"
            )
        return text

    def _decode_password(self, text: str, prefix: str) -> bytes:
        try:
            return base64url.decode(text)
        except ValueError:
            origin = self._settings[f"{prefix}_password"].origin
            raise PodwireError(f"{origin}: _password must be encoded with base64") from None

    def proxy_for(self, url: SplitResult) -> SplitResult | None:
        """Return the proxy of npm's settings or else of the environment, unless it is bypassed."""
        variables = urllib.request.getproxies()
        if _is_listed(url, text_of(self._settings, "noproxy") or variables.get("no", "")):
            return None
        keys = [key for key in ("https-proxy", "proxy") if text_of(self._settings, key)]
        candidates = [(self._settings[key].origin, self._settings[key].value) for key in keys]
        if url.scheme in variables and not urllib.request.proxy_bypass(url.netloc):
            candidates.append((f"{url.scheme}_proxy", variables[url.scheme]))
        for origin, text in candidates:
            proxy = parse_url(text if "://" in text else f"http://{text}")
            if proxy is None:
                self._warn(f"{origin}: the proxy is ignored: it needs a valid http:// URL")
                continue
            if proxy.scheme == url.scheme == "https":
                if proxy.username:
                    raise PodwireError(
                        f"{origin}: TLS to a proxy is not supported, so its password would be sent "
                        "unencrypted; to accept that, use its http:// URL"
                    )
                self._warn(f"{origin}: TLS to a proxy is not supported; trying it without TLS")
            return proxy
        return None

    def tls_context(self, url: SplitResult) -> ssl.SSLContext:
        """Return the trusted CAs, with the client certificate for the registry's own URLs."""
        context = self._trusting_context()
        if "strict-ssl" in self._settings and self._settings["strict-ssl"].value == "false":
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        for prefix in self._credential_prefixes() if self.is_registry(url) else ():
            certificate = path_of(self._settings, f"{prefix}certfile")
            key = path_of(self._settings, f"{prefix}keyfile")
            if certificate and key:
                try:
                    context.load_cert_chain(certificate, key, password="")
                except OSError as error:
                    self._ignore(f"{prefix}certfile", f"{certificate} or {key}: {error.strerror}")
                break
        return context

    def _trusting_context(self) -> ssl.SSLContext:
        # Unlike create_default_context, this accepts the same CAs in every version of Python.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if path := path_of(self._settings, "cafile"):
            try:
                context.load_verify_locations(cafile=path)
                return context
            except OSError as error:
                self._ignore("cafile", f"{path}: {error.strerror}")
        if text := text_of(self._settings, "ca"):
            try:
                context.load_verify_locations(cadata=text.replace("\\n", "\n"))
                return context
            except (OSError, TypeError, ValueError):
                self._ignore("ca", "it is not a certificate in PEM format")
        context.load_default_certs()
        if extra := os.environ.get("NODE_EXTRA_CA_CERTS"):
            try:
                context.load_verify_locations(cafile=extra)
            except OSError as error:
                self._warn(f"NODE_EXTRA_CA_CERTS is ignored: {extra}: {error.strerror}")
        return context

    def retries(self) -> Retries:
        """Return the ``fetch-retries`` and ``fetch-retry-*`` settings."""
        return Retries(
            int(self._number("fetch-retries")),
            self._number("fetch-retry-factor"),
            self._number("fetch-retry-mintimeout") / 1000,
            self._number("fetch-retry-maxtimeout") / 1000,
        )

    def timeout_s(self) -> float | None:
        """Return how long the registry may be silent, or None for no limit."""
        return self._number("fetch-timeout") / 1000 or None

    def _number(self, key: str) -> float:
        if text := text_of(self._settings, key):
            if re.fullmatch(r"[0-9]{1,10}(\.[0-9]+)?", text):
                return float(text)
            self._ignore(key, "it must be a number from 0 to 9999999999")
        return _NUMBERS[key]


def parse_url(text: str) -> SplitResult | None:
    """Return the parts of an http or https URL, or None; Python's errors would quote a password."""
    try:
        url = urlsplit(text)
        is_valid = url.scheme in ("http", "https") and url.hostname and url.port != 0
    except ValueError:
        return None
    return url if is_valid and "${" not in text else None


def basic_authorization(url: SplitResult) -> str | None:
    """Return the header for the user and password in a URL, if it has any."""
    user = url.netloc.rpartition("@")[0]
    if not user:
        return None
    return _basic(unquote_to_bytes(user if ":" in user else f"{user}:"))


def port_of(url: SplitResult) -> int:
    """Return the port of a URL, or the default of its scheme."""
    return url.port or _default_port(url.scheme)


def _default_port(scheme: str) -> int:
    return 443 if scheme == "https" else 80


def _origin(url: SplitResult) -> tuple[str, str | None, int]:
    return url.scheme, url.hostname, port_of(url)


def _basic(user_and_password: bytes) -> str:
    return f"Basic {base64.b64encode(user_and_password).decode()}"


def _is_listed(url: SplitResult, domains: str) -> bool:
    """Return whether a ``noproxy`` list has the URL's host or one of its parent domains."""
    for domain in re.findall(r"[^,\s]+", domains.lower()):
        if domain == "*" or f".{url.hostname}".endswith(f".{domain.strip('.')}"):
            return True
    return False
