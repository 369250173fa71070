"""Runs one case on the protocol's pure core."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.tags import parse_tags
from tests.generated.routing import baseline, disturbance, limits
from tests.generated.routing.aiming import aimed
from tests.generated.routing.changes import Kind
from tests.generated.routing.graph import Graph
from tests.generated.routing.network import Network
from tests.generated.routing.referee import Referee
from tests.generated.routing.results import Result
from tests.generated.routing.traffic import start_flow, start_transfer

if TYPE_CHECKING:
    from podwire.agents.gossip.core.streams import MemberRecord
    from tests.generated.routing.changes import Case, Step
    from tests.generated.routing.host import Host

# The resolution of all measured times.
CHECK_S = 0.1


def run_case(case: Case, *, is_traced: bool = False, **options: Any) -> Result:
    """Run and judge a case; ``options`` go to ``Network``.

    With ``is_traced``, the result's log has each link update and each change of a member's state.
    """
    result = Result(case)
    options.setdefault("settings", GossipSettings(metric=case.metric))
    with result.recording():
        network = Network(Graph(case.nodes), case.seed, uses_serf=case.uses_serf, **options)
        _Run(network, result, is_traced).run()
        if case.theme == "narrow":
            _check_disturbance(result, **options)
    return result


def _check_disturbance(result: Result, **options: Any) -> None:
    case = result.case
    slowdown = disturbance.slowdown(case.seed, case.nodes, **options)
    result.samples["a fitting flow's latency / that without link tests"].append(slowdown)
    if slowdown > limits.MAX_SLOWDOWN:
        requests = disturbance.Requests.of(case.seed)
        result.fail("disturbed", f"{slowdown:.2f} times the latency without link tests: {requests}")


class _Run:
    def __init__(self, network: Network, result: Result, is_traced: bool) -> None:
        self._network = network
        self._result = result
        self._is_traced = is_traced
        self._referee = Referee(network, result)
        network.on_state = self._on_state
        network.on_link_update = self._on_link_update

    def run(self) -> None:
        network, result = self._network, self._result
        network.start_all()
        for index, drawn in enumerate(result.case.steps):
            result.step, step = index, aimed(drawn, network)
            self._apply(step)
            self._referee.begin(step)
            while not self._referee.check():
                network.run_until(network.now + CHECK_S)
                network.refresh_routes()
            self._check_sizes()
            if result.failures:
                break
        if result.case.theme == "healthy" and not result.failures:
            self._check_overhead()
        result.samples["largest Meta of a case, bytes"].append(network.totals.largest_meta)

    def _apply(self, step: Step) -> None:
        network = self._network
        transfers = set(network.graph.transfers)
        for change in step.changes:
            change.apply(network.graph)
        for pair in sorted(network.graph.transfers.keys() - transfers):
            start_transfer(network, *pair)
        for node in step.nodes(Kind.DEATH):
            network.kill(node)
        for node in step.nodes(Kind.RESTART):
            network.restart(node)
        for node in step.nodes(Kind.JOIN):
            network.join(node)
        for flow in step.flows:
            start_flow(network, flow)
        network.refresh_routes()

    def _check_sizes(self) -> None:
        totals = self._network.totals
        if totals.largest_meta > limits.MAX_META:
            self._result.fail("size", f"a Meta has {totals.largest_meta} bytes")
        if totals.largest_datagram > limits.MAX_DATAGRAM:
            self._result.fail("size", f"a datagram has {totals.largest_datagram} bytes")

    def _check_overhead(self) -> None:
        measured = baseline.measure_traffic(self._network)
        released = baseline.traffic(self._network.graph.size)
        for unit, now, before in zip(("packets", "bytes"), measured, released, strict=True):
            self._result.samples[f"healthy cluster's {unit} / 0.3.0's"].append(now / before)
            if now > limits.MAX_OVERHEAD * before:
                text = f"{now:.2f} {unit} per node and second, where 0.3.0 sends {before:.2f}"
                self._result.fail("overhead", text)

    def _on_state(self, observer: int, node: int, record: MemberRecord) -> None:
        if self._is_traced:
            state = f"{record.state.name.lower()}, incarnation {record.incarnation}"
            self._referee.log(f"    {observer} lists {node} as {state}")
        if record.state in GONE:
            self._referee.members.on_failed(observer, node)

    def _on_link_update(self, host: Host) -> None:
        if self._is_traced:
            links = parse_tags(host.meta).get("links")
            self._referee.log(f"    {host.number} advertises links={links}")
