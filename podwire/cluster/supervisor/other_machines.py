"""What a supervisor needs from the rest of a cluster on many machines; see ``multihost``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.state.retention import RetentionPolicy
    from podwire.cluster.supervisor.component_state import ComponentState
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.sockets.control import Handler
    from podwire.emulator.net.topology import ActiveFault, State


class OthersView(Protocol):
    """The last reports of the other machines."""

    def laptop(self, plan: ClusterPlan) -> NodePlan | None: ...

    def has_failed(self, servers: Collection[str]) -> bool: ...

    def states(self) -> tuple[dict[str, State], list[ActiveFault]]: ...

    def components(self) -> dict[str, ComponentState]: ...

    def add_machines(
        self, status: ClusterStatus, own: Mapping[str, ComponentState]
    ) -> ClusterStatus: ...


class OtherMachines(Protocol):
    """The handlers and tasks that connect a supervisor to the other machines."""

    @property
    def view(self) -> OthersView: ...

    def extend(self, handlers: dict[str, Handler]) -> dict[str, Handler]: ...

    def start(self) -> None: ...

    async def until_joined(self) -> None: ...

    async def until_nodes_started(self) -> None: ...

    def report_ready(self) -> None: ...

    async def close(self, retention: RetentionPolicy | None) -> None: ...
