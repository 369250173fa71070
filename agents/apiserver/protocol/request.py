"""A request that has no connection of its own: one from within the process, or of a batch."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast
from urllib.parse import unquote

from multidict import CIMultiDict, MultiDict

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web


def inner_request(
    method: str,
    path: str,
    params: Mapping[str, str] | None,
    data: bytes | None,
    headers: Mapping[str, str],
) -> web.BaseRequest:
    """Good for all handlers whose answer is one piece."""
    return cast("web.BaseRequest", _Request(method, path, params, data, headers))


class _Body:
    """A request's content; an asynchronous generator would cost as much as a small request."""

    def __init__(self, data: bytes | None) -> None:
        self._data = data

    def iter_any(self) -> _Body:
        return self

    def __aiter__(self) -> _Body:
        return self

    async def __anext__(self) -> bytes:
        data, self._data = self._data, None
        if not data:
            raise StopAsyncIteration
        return data


class _Request:
    """What handlers use of ``web.BaseRequest``."""

    transport = None

    def __init__(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str],
    ) -> None:
        self.method = method
        self.path = unquote(path)
        self.path_qs = path
        self.query = MultiDict(params or {})
        self.headers = CIMultiDict(headers)
        self.content = _Body(data)
        self.content_length = len(data or b"")
