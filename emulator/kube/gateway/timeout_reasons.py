"""Explains a request that a Gateway has ended because of a rule's ``timeouts``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.durations import format_duration
from podwire.emulator.kube.counterfactuals import named
from podwire.emulator.kube.gateway.findings import TIMEOUT, about
from podwire.emulator.kube.gateway.timeouts import Timeouts, timeouts_of

if TYPE_CHECKING:
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.matching import Match

# A request on a new connection takes one round trip to connect, and one for the response.
_ROUND_TRIPS: Final = 2
# The network is mentioned if it uses this share of the limit.
_NOTABLE_SHARE: Final = 0.1


class TimeLimit(NamedTuple):
    """The timeouts of a rule, and the field and value of the one that expires first."""

    route: Object
    rule_index: int
    timeouts: Timeouts
    field: str
    seconds: float

    def __str__(self) -> str:
        return f"rules[{self.rule_index}].timeouts.{self.field} of {format_duration(self.seconds)}"

    @property
    def note(self) -> str:
        """The remark for a failure in which the limit may have a part."""
        where = f"{self} in {named('HTTPRoute', self.route)}"
        return f"the Gateway responds with 504, or resets an unfinished response, after {where}"

    def allows_retries(self, count: int, connect_s: float) -> bool:
        """Return whether there is time to give up ``count`` connections after ``connect_s``."""
        request_s, backend_request_s = self.timeouts
        if count and backend_request_s is not None and backend_request_s <= connect_s:
            return False
        return request_s is None or count * connect_s < request_s

    def why_exceeded(self, service: str, round_trip_s: float) -> Reason:
        """Explain that a working backend is too slow; the round trip is from the proxy to it."""
        predicate = f"allows less time than {service} needs to respond: it has {self}"
        remedy = "Raise the timeout, or make the backend faster"
        network_s = _ROUND_TRIPS * round_trip_s
        if network_s >= _NOTABLE_SHARE * self.seconds:
            taken = format_duration(network_s, digits=3)
            predicate += f", and the network alone takes {taken} for a connection and a request"
        if network_s >= self.seconds:
            remedy = "Raise the timeout, or reduce the latency between the proxy and the backend"
        return about(TIMEOUT, "HTTPRoute", self.route, predicate, remedy)


def time_limit_of(match: Match) -> TimeLimit | None:
    """Return the time limit of the matched rule, or None if it has none."""
    timeouts = timeouts_of(match.rule)
    if timeouts is None or timeouts.shortest is None:
        return None
    return TimeLimit(match.route, match.number, timeouts, *timeouts.shortest)
