"""Selects the objects of a list: its revision, and its page.

All pages of a list must show one revision, however the objects change between the requests.  So a
continue token names a revision and a key, as upstream's does.  It is valid for as long as the
objects of that revision are known, from the watch history or from a snapshot.
"""

from __future__ import annotations

import base64
import json
from bisect import bisect_left
from collections import OrderedDict
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.config import MAX_LIST_SNAPSHOTS
from podwire.agents.apiserver.storage.selection import in_parts
from podwire.emulator.base.text import base64url
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request, expired

if TYPE_CHECKING:
    from podwire.agents.apiserver.storage.cache import Bucket
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.agents.apiserver.storage.selection import Selection
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import ListOptions

_TOKEN_VERSION: Final = "meta.k8s.io/v1"
_KEY: Final = attrgetter("key")
# Sorts after all names.
_LAST: Final = "\U0010ffff"
_TOO_OLD: Final = (
    "The provided continue parameter is too old to display a consistent list result. You can start "
    "a new list without the continue parameter."
)


class ListPages:
    """Keeps the snapshots of recent lists, which outlast the short history of a busy resource."""

    def __init__(self) -> None:
        self._snapshots: OrderedDict[tuple[Bucket, int], list[Entry]] = OrderedDict()

    async def page(
        self, options: ListOptions, bucket: Bucket, newest: int, selection: Selection
    ) -> tuple[list[Entry], Object]:
        """Return the entries of one page and the list's metadata; raises StatusError 400 or 410."""
        revision, start = newest, ""
        if options.continue_:
            revision, start = _read_token(options.continue_)
            entries = self._resume(bucket, revision, newest)
        elif options.is_exact and (options.resource_version_match or not selection.is_single):
            revision = options.revision
            entries = bucket.at(revision).snapshot()
        else:
            entries = bucket.snapshot()
        prefix, limit = selection.prefix, 0 if selection.is_single else options.page_size
        begin = bisect_left(entries, prefix + start, key=_KEY)
        end = bisect_left(entries, prefix + _LAST, key=_KEY)
        found: list[Entry] = []
        async for part in in_parts(entries[begin:end]):
            found += filter(selection.matches, part)
            if 0 < limit <= len(found):
                del found[limit:]
                break
        metadata: Object = {"resourceVersion": str(revision)}
        if 0 < limit == len(found) and found[-1] is not entries[end - 1]:
            # With a NUL appended, a key becomes the first possible key after it.
            metadata["continue"] = _token(revision, found[-1].key.removeprefix(prefix) + "\0")
            if not selection.selects:
                metadata["remainingItemCount"] = end - begin - limit
            self._keep(bucket, revision, entries)
        return found, metadata

    def _keep(self, bucket: Bucket, revision: int, entries: list[Entry]) -> None:
        self._snapshots[bucket, revision] = entries
        self._snapshots.move_to_end((bucket, revision))
        if len(self._snapshots) > MAX_LIST_SNAPSHOTS:
            self._snapshots.popitem(last=False)

    def _resume(self, bucket: Bucket, revision: int, newest: int) -> list[Entry]:
        if revision > newest:
            raise expired(_TOO_OLD)
        try:
            return self._snapshots.get((bucket, revision)) or bucket.at(revision).snapshot()
        except StatusError:
            raise expired(_TOO_OLD) from None


def _token(revision: int, start: str) -> str:
    token = dump_json({"v": _TOKEN_VERSION, "rv": revision, "start": start})
    return base64.urlsafe_b64encode(token).decode().rstrip("=")


def _read_token(token: str) -> tuple[int, str]:
    """Return the revision of a list, and the first key that its next page may have."""
    try:
        decoded = json.loads(base64url.decode(token.encode()))
    except ValueError, RecursionError:
        decoded = None
    match decoded:
        case {"v": version, "rv": int(revision), "start": str(start)} if version == _TOKEN_VERSION:
            return revision, start
    raise bad_request("invalid continue token: continue key is not valid")
