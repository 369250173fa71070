"""Downloads manifests and blobs from a registry and its mirrors.

A pull repeats a request after a broken connection or the status 408, 429, 500, 502, 503 or 504, and
resumes partial layer downloads.  It gives up after five attempts without progress, and honors
``Retry-After`` up to 10 s.
"""

from __future__ import annotations

import asyncio
import hashlib
import ssl
import urllib.request
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

import aiohttp
from yarl import URL

from podwire.emulator.base.http_urls import with_scheme
from podwire.emulator.host.oci.core.documents import (
    INDEX_TYPES,
    MANIFEST_TYPES,
    MAX_DOCUMENT_BYTES,
    ImageError,
    check_digest,
)
from podwire.emulator.host.oci.core.hosts import is_loopback
from podwire.emulator.host.oci.core.logins import Login
from podwire.emulator.host.oci.core.registries import (
    BUSY,
    MAX_ATTEMPTS,
    MAX_REDIRECTS,
    REDIRECTS,
    UNAVAILABLE,
    Challenge,
    complaint,
    read_token,
    redirect_target,
    retry_delay,
    shares_credentials,
    url_origin,
)

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import IO

    from podwire.emulator.host.oci.core.documents import Blob
    from podwire.emulator.host.oci.core.hosts import Endpoint
    from podwire.emulator.host.oci.registry_config import Credentials

    Headers = Sequence[tuple[str, str]]

CHUNK_BYTES: Final = 1 << 18
# A registry that sends nothing for so long is down; a layer may take any time.
SILENCE_S: Final = 60.0
# Registries answer a login without access with any of these.
DENIED: Final = (401, 403, 404)
ANONYMOUS: Final = Login()


class NotFoundError(ImageError):
    """The registry does not have the image."""


class _StatusError(ImageError):
    def __init__(self, response: aiohttp.ClientResponse, body: bytes) -> None:
        super().__init__(complaint(response.status, response.reason or "", body))
        self.status = response.status
        self.retry_after = response.headers.get("Retry-After", "")


class _UnreachableError(ImageError):
    """No connection could be established."""


class _BrokenError(ImageError):
    """A connection ended or stalled before the response was complete."""


def _transport_error(error: Exception, url: str) -> ImageError:
    """Describe a failure without the URL's query, which may be a credential."""
    _, host, port = url_origin(url)
    if isinstance(error, aiohttp.ClientConnectorError):
        return _UnreachableError(f"cannot connect to {host}:{port}: {error.os_error}")
    if isinstance(error, aiohttp.ConnectionTimeoutError):
        return _UnreachableError(f"cannot connect to {host}:{port}: timed out")
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return _UnreachableError(f"the proxy rejected {host}:{port}: status {error.status}")
    if isinstance(error, ValueError):
        return ImageError(f"the request to {host}:{port} has an invalid URL or header")
    return _BrokenError(f"the connection to {host}:{port} broke: {type(error).__name__}")


async def _read(response: aiohttp.ClientResponse) -> bytes:
    """Read the next piece of a body; empty at its end."""
    try:
        return await response.content.read(CHUNK_BYTES)
    except (aiohttp.ClientError, OSError) as error:
        raise _transport_error(error, str(response.url)) from None


async def _read_small(response: aiohttp.ClientResponse) -> bytes:
    """Read and close a response with a token or an error, up to the size of a document."""
    body = bytearray()
    async with response:
        while len(body) < MAX_DOCUMENT_BYTES and (data := await _read(response)):
            body += data
    return bytes(body)


class _Download:
    """Content that is written to a file, possibly over several connections."""

    def __init__(self, path: str, blob: Blob, file: IO[bytes], limit: int) -> None:
        if blob.size is not None and blob.size > limit:
            raise ImageError(f"{path} declares {blob.size} bytes, the limit is {limit}")
        self.path, self.blob, self._file, self._limit = path, blob, file, limit
        self.restart()

    def restart(self) -> None:
        self.length = 0
        self._digest = hashlib.sha256()
        self._file.seek(0)
        self._file.truncate()

    def write(self, data: bytes) -> None:
        size, length = self.blob.size, self.length + len(data)
        if size is not None and length > size:
            raise ImageError(f"{self.path} is damaged: it exceeds its declared size, {size} bytes")
        if length > self._limit:
            raise ImageError(f"{self.path} has more than {self._limit >> 20} MiB")
        self._file.write(data)
        self._digest.update(data)
        self.length = length

    def finish(self, *, may_be_truncated: bool) -> None:
        if self.blob.size not in (None, self.length):
            kind = _BrokenError if may_be_truncated else ImageError
            raise kind(
                f"{self.path} is damaged: it has {self.length} bytes, its declared size is "
                f"{self.blob.size}"
            )
        if self.blob.digest:
            check_digest(f"sha256:{self._digest.hexdigest()}", self.blob.digest, self.path)


def _tls(endpoint: Endpoint) -> ssl.SSLContext:
    context = ssl.create_default_context()
    # Go accepts the certificates that 'openssl req -x509' creates; Python's default does not.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if not endpoint.verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    file = ""
    try:
        for file in endpoint.ca:
            context.load_verify_locations(file)
        # OpenSSL keeps the last certificate of each type; the first listed one is preferred.
        for file, key in reversed(endpoint.client):
            context.load_cert_chain(file, key, password="")
    except OSError as error:
        raise ImageError(f"{file}: {error.strerror or error}") from None
    return context


def _proxy(url: str) -> str | None:
    """Return the environment's proxy; aiohttp's ``trust_env`` would also send ~/.netrc's logins."""
    scheme, host, port = url_origin(url)
    proxy = urllib.request.getproxies().get(scheme)
    if not proxy or is_loopback(host) or urllib.request.proxy_bypass(f"{host}:{port}"):
        return None
    return with_scheme(proxy)


class _Server:
    """One server, asked for one repository."""

    def __init__(self, endpoint: Endpoint, repository: str, credentials: Credentials) -> None:
        self.endpoint = endpoint
        self.is_unreachable = False
        registry, _, self._repository = repository.partition("/")
        # A mirror of several registries needs to know which one is meant.
        self._query = "" if endpoint.host == registry else f"?{urlencode({'ns': registry})}"
        self._credentials = credentials
        self._login = ANONYMOUS
        self._authorizations: dict[tuple[str, str, int], str] = {}
        self._has_responded = False
        self._context: ssl.SSLContext | None = None
        self._session = aiohttp.ClientSession(
            timeout=aiohttp.ClientTimeout(
                None, sock_connect=endpoint.connect_s, sock_read=SILENCE_S
            ),
            cookie_jar=aiohttp.DummyCookieJar(),
        )

    async def close(self) -> None:
        await self._session.close()

    async def fetch(self, download: _Download, *, is_last: bool) -> None:
        """Download content; a registry on loopback that does not speak HTTP gets HTTPS."""
        try:
            await self._fetch(download, is_last=is_last)
        except (_StatusError, _BrokenError) as error:
            plain = self.endpoint
            if not plain.may_be_tls or self._has_responded:
                raise
            self.endpoint = plain._replace(url=plain.url.replace("http:", "https:", 1))
            try:
                await self._fetch(download, is_last=is_last)
            except (_UnreachableError, _BrokenError) as second:
                if self._has_responded:
                    raise
                self.endpoint = plain
                raise _UnreachableError(f"{error}; with HTTPS: {second}") from None

    async def _fetch(self, download: _Download, *, is_last: bool) -> None:
        """Repeat a request after transient failures; if a server is down, the next one is used."""
        failures = farthest = 0
        download.restart()
        while True:
            try:
                return await self._attempt(download)
            except _BrokenError as error:
                if not is_last and not download.length:
                    raise
                failure: ImageError = error
                retry_after = ""
            except _StatusError as error:
                if error.status not in BUSY and not (is_last and error.status in UNAVAILABLE):
                    raise
                failure, retry_after = error, error.retry_after
            failures = 0 if download.length > farthest else failures + 1
            farthest = max(farthest, download.length)
            if failures >= MAX_ATTEMPTS:
                raise failure
            await asyncio.sleep(retry_delay(failures, retry_after))

    async def _attempt(self, download: _Download) -> None:
        headers = []
        if download.path.startswith("manifests/"):
            headers.append(("Accept", ", ".join((*INDEX_TYPES, *MANIFEST_TYPES))))
        elif download.length:
            headers.append(("Range", f"bytes={download.length}-"))
        url = f"{self.endpoint.url}/{self._repository}/{download.path}{self._query}"
        async with await self._get(url, headers) as response:
            if response.status == 404:
                raise NotFoundError("not found")
            continues = response.headers.get("Content-Range", "").startswith(
                f"bytes {download.length}-"
            )
            if download.length and response.status in (206, 416) and not continues:
                download.restart()
                raise _BrokenError(f"the registry cannot resume {download.path}")
            if response.status not in (200, 206):
                raise _StatusError(response, await _read_small(response))
            if not continues:
                download.restart()
            while data := await _read(response):
                download.write(data)
            download.finish(
                may_be_truncated=response.content_length is None or response.status == 206
            )

    async def _get(self, url: str, headers: Headers) -> aiohttp.ClientResponse:
        """Send a request, and answer a challenge with each login until one is accepted."""
        response = await self._follow(url, headers)
        self._has_responded |= response.status != 400  # Go's answer to HTTP on a TLS port
        challenges = response.headers.getall("WWW-Authenticate", ())
        if response.status != 401 or not challenges:
            return response
        challenger = str(response.url)
        failure = _StatusError(response, await _read_small(response))
        challenge = Challenge.parse(*challenges)
        logins = []
        # The host behind a redirect gets at most an anonymous token.
        if shares_credentials(url, challenger):
            logins = await self._credentials.for_server(self.endpoint.host)
        logins = sorted(logins, key=lambda each: each != self._login) or [ANONYMOUS]
        for login in logins:
            try:
                authorization = await self._authorize(challenge, login)
            except _StatusError as error:
                if error.status not in (400, *DENIED):
                    raise
                failure = error
                continue
            self._authorizations[url_origin(challenger)] = authorization
            response = await self._follow(url, headers)
            if response.status not in DENIED or login == logins[-1]:
                self._login = login
                return response
            response.close()
        raise failure

    async def _authorize(self, challenge: Challenge, login: Login) -> str:
        """Return the value of ``Authorization`` that answers a challenge."""
        if not challenge.realm or login.bearer:
            return login.header
        realm, query = challenge.realm, challenge.query(self._repository)
        if login.identity:
            scopes = " ".join(value for name, value in query if name == "scope")
            form = {"grant_type": "refresh_token", "refresh_token": login.identity}
            form |= {**dict(query), "scope": scopes, "client_id": "podwire"}
            response = await self._send(realm, (), form)
        else:
            url = f"{realm}{'&' if '?' in realm else '?'}{urlencode(query)}"
            response = await self._follow(url, (), login.header)
        body = await _read_small(response)
        if response.status != 200:
            raise _StatusError(response, body)
        return f"Bearer {read_token(body)}"

    async def _follow(
        self, first: str, headers: Headers, login: str | None = None
    ) -> aiohttp.ClientResponse:
        """Follow redirects; ``login`` is for a token server, and never leaves it."""
        url = first
        for _ in range(MAX_REDIRECTS + 1):
            if login is None:
                authorization = self._authorizations.get(url_origin(url), "")
            else:
                authorization = login if shares_credentials(first, url) else ""
            own = self.endpoint.headers if shares_credentials(self.endpoint.url, url) else ()
            if authorization:
                others = (each for each in own if each[0].lower() != "authorization")
                own = (*others, ("Authorization", authorization))
            response = await self._send(url, (*headers, *own))
            if response.status not in REDIRECTS or "Location" not in response.headers:
                return response
            response.release()
            try:
                url = redirect_target(url, response.headers["Location"])
            except ValueError:
                raise ImageError("the registry redirects to an invalid URL") from None
        raise ImageError(f"stopped after {MAX_REDIRECTS} redirects")

    async def _send(
        self, url: str, headers: Headers, form: dict[str, str] | None = None
    ) -> aiohttp.ClientResponse:
        scheme, host, _ = url_origin(url)
        endpoint = self.endpoint
        trust: ssl.SSLContext | bool = True
        if endpoint.may_be_tls and is_loopback(host) and not (endpoint.ca or endpoint.client):
            trust = False  # containerd does not verify a registry on loopback either
        elif scheme == "https":
            trust = self._context = self._context or _tls(endpoint)
        try:
            return await self._session.request(
                "GET" if form is None else "POST",
                URL(url, encoded=True),
                headers=[("Accept-Encoding", "identity"), *headers],
                data=form,
                allow_redirects=False,
                proxy=_proxy(url),
                ssl=trust,
            )
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise _transport_error(error, url) from None


class Repository:
    """One repository on a registry's servers; each request goes to the first that can serve it."""

    def __init__(self, name: str, endpoints: Sequence[Endpoint], credentials: Credentials) -> None:
        self._servers = [_Server(each, name, credentials) for each in endpoints]

    async def close(self) -> None:
        """Close all connections."""
        for each in self._servers:
            await each.close()

    async def fetch(self, path: str, blob: Blob, file: IO[bytes], limit: int) -> None:
        """Write verified content to a file; ``blob`` has no digest for a tag.

        Raises ImageError, or NotFoundError if no server that answers has it.
        """
        needed = "pull" if blob.digest else "resolve"
        able = [each for each in self._servers if needed in each.endpoint.capabilities]
        if not able:
            raise ImageError(f"no host in hosts.toml has the capability {needed!r}")
        servers = [each for each in able if not each.is_unreachable] or able
        download = _Download(path, blob, file, limit)
        failures = []
        for server in servers:
            try:
                return await server.fetch(download, is_last=server is servers[-1])
            except ImageError as error:
                server.is_unreachable = isinstance(error, _UnreachableError)
                failures.append(error)
        worst = max(reversed(failures), key=_significance)
        # A mirror that lacks the image proves nothing while the registry itself is down.
        raise worst if _significance(failures[-1]) or _significance(worst) > 1 else failures[-1]


def _significance(error: ImageError) -> int:
    """Rank failures: a rejection explains more than a 404, and that more than no response."""
    if isinstance(error, _UnreachableError | _BrokenError):
        return 0
    return 1 if isinstance(error, NotFoundError) else 2
