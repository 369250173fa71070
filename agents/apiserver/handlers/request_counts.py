"""Counts requests by the labels of ``apiserver_request_total``.

Source: k8s.io/apiserver pkg/endpoints/metrics/metrics.go.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.apiserver.handlers.rest import CONNECTIONS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.options import Options
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.emulator.kube.apimachinery.routes import Route

# Label sets.  Only custom resources can exceed it; further requests are counted without labels.
MAX_SERIES: Final = 2000
BUCKETS_S: Final = (
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30,
    45, 60,
)  # fmt: skip
_METHODS: Final = frozenset(("GET", "POST", "PUT", "PATCH", "DELETE"))


class Labels(NamedTuple):
    """What distinguishes requests; no value is a client's text."""

    verb: str
    group: str
    version: str
    resource: str
    subresource: str
    scope: str
    dry_run: str = ""


class Series:
    """The finished requests with the same labels."""

    def __init__(self) -> None:
        self.codes: Counter[int] = Counter()
        # Not cumulative; the last one has no upper bound.
        self.buckets = [0] * (len(BUCKETS_S) + 1)
        self.total_s = 0.0


def labels_of(call: Call, route: Route) -> Labels:
    """Return the labels of a request for a resource."""
    method, resource = call.request.method, call.resource
    verb = method if method in _METHODS else "other"
    subresource = call.subresource if resource.subresource(call.subresource) else ""
    if subresource in CONNECTIONS:
        verb = "CONNECT"
    elif route.verb in ("list", "watch"):
        verb = route.verb.upper()
    elif verb == "PATCH" and "apply-patch" in call.request.headers.get("Content-Type", ""):
        verb = "APPLY"
    is_single = call.name or verb == "POST" or "metadata.name=" in route.field_selector
    scope = "resource" if is_single else "namespace" if call.namespace else "cluster"
    dry_run = ",".join(call.request.decode(Options).dry_run)
    dry_run = dry_run if dry_run in ("", "All") else "invalid"
    return Labels(
        verb, resource.group, resource.version, resource.plural, subresource, scope, dry_run
    )


class RequestCounts:
    """The requests since the server's start."""

    def __init__(self) -> None:
        self.series: dict[Labels, Series] = {}
        self.long_running: Counter[Labels] = Counter()
        self.unlabeled = 0

    async def measure(
        self, labels: Labels, work: Awaitable[web.StreamResponse]
    ) -> web.StreamResponse:
        """Await a request's handler and count the outcome."""
        clock = asyncio.get_running_loop().time
        is_long, began_at = labels.verb in ("WATCH", "CONNECT"), clock()
        # A client ends a stream by disconnecting; any other request then has no status.
        code = 200 if is_long else 0
        if is_long:
            self.long_running[labels] += 1
        try:
            response = await work
            code = response.status
        except ConnectionError:
            raise
        except Exception as error:
            is_bad = isinstance(error, UsageError | RecursionError)
            code = error.code if isinstance(error, StatusError) else 400 if is_bad else 500
            raise
        finally:
            if is_long:
                self.long_running[labels] -= 1
                if not self.long_running[labels] and labels not in self.series:
                    del self.long_running[labels]
            if code:
                self.add(labels, code, clock() - began_at)
        return response

    def add(self, labels: Labels, code: int, duration_s: float) -> None:
        """Count a finished request."""
        series = self.series.get(labels)
        if series is None:
            if len(self.series) >= MAX_SERIES:
                self.unlabeled += 1
                return
            series = self.series[labels] = Series()
        series.codes[code] += 1
        series.buckets[bisect_left(BUCKETS_S, duration_s)] += 1
        series.total_s += duration_s
