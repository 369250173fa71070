"""Downloads a file from an npm registry, with redirects and retries as npm has them."""

from __future__ import annotations

import contextlib
import http.client
import re
import ssl
import string
import time
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urljoin

from podwire.apps.learn.site.registry_access import basic_authorization, parse_url, port_of

if TYPE_CHECKING:
    from collections.abc import Callable
    from urllib.parse import SplitResult

    from podwire.apps.learn.site.registry_access import RegistryAccess

# Ten times the largest package.  The hash is checked before unpacking, so it limits that size.
MAX_DOWNLOAD_BYTES: Final = 64 * 1024 * 1024
# As in npm.
MAX_REDIRECTS: Final = 20
_REDIRECTS: Final = (301, 302, 303, 307, 308)
# Besides 500 and above.
_TEMPORARY_STATUSES: Final = (408, 420, 429)
# A host that is offline, or does not trust a certificate, fails immediately.
_TEMPORARY_ERRORS: Final = (ConnectionError, TimeoutError, ssl.SSLEOFError)


class DownloadError(Exception):
    """The reason for a failed download; it quotes no URL, header or text of the server."""

    def __init__(self, reason: str, *, is_temporary: bool = False) -> None:
        super().__init__(reason)
        self.is_temporary = is_temporary


def download(access: RegistryAccess, report: Callable[[str], None]) -> bytes:
    """Return the file's content, and report each retry; raises DownloadError or PodwireError."""
    retries = access.retries()
    pause_s = None
    for number in range(1, retries.limit + 1):
        try:
            return _attempt(access)
        except DownloadError as error:
            if not error.is_temporary:
                raise
            pause_s = retries.pause_s(pause_s)
            report(f"{access.shown}: {error}; retry {number} of {retries.limit} in {pause_s:g} s")
        time.sleep(pause_s)
    return _attempt(access)


def _attempt(access: RegistryAccess) -> bytes:
    try:
        return _follow_redirects(access)
    except OSError as error:
        # Only a proxy's response to CONNECT is quoted, behind its status code.
        reason = error.strerror or re.sub(r"(?<=failed: \d{3}).*", "", str(error))
        raise DownloadError(reason, is_temporary=isinstance(error, _TEMPORARY_ERRORS)) from None
    except http.client.IncompleteRead:
        raise DownloadError("the response is incomplete", is_temporary=True) from None
    except (http.client.HTTPException, ValueError):
        raise DownloadError("the URL or the response is not valid HTTP") from None


def _follow_redirects(access: RegistryAccess) -> bytes:
    url = access.url
    authorization = access.authorization()
    for _ in range(MAX_REDIRECTS + 1):
        if not access.is_registry(url):
            authorization = None
        proxy = access.proxy_for(url)
        with contextlib.closing(_connection(access, url, proxy)) as connection:
            _send_request(connection, url, proxy, authorization)
            with connection.getresponse() as response:
                location = response.getheader("Location")
                if response.status not in _REDIRECTS or location is None:
                    return _content(response)
        target = parse_url(urljoin(url.geturl(), location))
        if target is None:
            raise DownloadError("it redirects to a URL that is neither https:// nor http://")
        url = target
    raise DownloadError(f"more than {MAX_REDIRECTS} redirects")


def _connection(
    access: RegistryAccess, url: SplitResult, proxy: SplitResult | None
) -> http.client.HTTPConnection:
    peer = proxy or url
    host, port, timeout_s = str(peer.hostname), port_of(peer), access.timeout_s()
    if url.scheme == peer.scheme == "http":
        return http.client.HTTPConnection(host, port, timeout=timeout_s)
    context = access.tls_context(url if url.scheme == "https" else peer)
    connection = http.client.HTTPSConnection(host, port, timeout=timeout_s, context=context)
    if proxy is not None and url.scheme == "https":
        connection.set_tunnel(str(url.hostname), port_of(url), _proxy_headers(proxy))
    return connection


def _send_request(
    connection: http.client.HTTPConnection,
    url: SplitResult,
    proxy: SplitResult | None,
    authorization: str | None,
) -> None:
    headers = {"User-Agent": "podwire"}
    if authorization is not None:
        headers["Authorization"] = authorization
    path = (url.path or "/") + (f"?{url.query}" if url.query else "")
    target = quote(path, safe=string.punctuation)
    if proxy is not None and url.scheme == "http":
        target = f"http://{url.netloc.rpartition('@')[2]}{target}"
        headers |= _proxy_headers(proxy)
    connection.request("GET", target, headers=headers)


def _proxy_headers(proxy: SplitResult) -> dict[str, str]:
    authorization = basic_authorization(proxy)
    return {} if authorization is None else {"Proxy-Authorization": authorization}


def _content(response: http.client.HTTPResponse) -> bytes:
    status = response.status
    if status != http.HTTPStatus.OK:
        reason = f"{http.client.responses.get(status, 'Error')} ({status})"
        if status in (http.HTTPStatus.UNAUTHORIZED, http.HTTPStatus.FORBIDDEN):
            reason += "; check this registry's credentials in .npmrc"
        raise DownloadError(reason, is_temporary=status >= 500 or status in _TEMPORARY_STATUSES)
    data = response.read(MAX_DOWNLOAD_BYTES + 1)
    if len(data) > MAX_DOWNLOAD_BYTES:
        raise DownloadError(f"the response is larger than {MAX_DOWNLOAD_BYTES} bytes")
    if response.length:  # what remains of its Content-Length
        raise http.client.IncompleteRead(data, response.length)
    return data
