"""The method ``chaos`` of ``podwire.Cluster``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.testing.blocks import block
from podwire.testing.cluster_faults import ClusterFaults

if TYPE_CHECKING:
    from collections.abc import Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.testing.search.record import Chaos


class ClusterChaos(ClusterFaults):
    """Random faults."""

    @block
    def chaos(
        self,
        *,
        targets: str | Sequence[str] | None = None,
        faults: str | Sequence[str] | None = None,
        seed: int | None = None,
        max_duration: float | str | None = None,
        control_plane: bool = False,
    ) -> AbstractAsyncContextManager[Chaos]:
        """Inject random, overlapping faults during an ``async with`` block.

        ``targets`` lists pods, workloads, Services, label selectors, machines or programs such as
        ``dns``; the default is your pods and their nodes, and the routers that speak BGP.  A router
        includes its links to other routers.  ``faults`` selects among ``cut``, ``one_way``,
        ``loss``, ``delay``, ``crash``, ``poweroff``, ``hang``, ``reset`` and ``dns``, which are
        the default, and ``delete_pod``, ``rollout_restart`` and ``drain``, which replace the pods
        of workloads.  ``seed`` determines the faults; the default is the test's seed.

        ``max_duration`` is the longest that a fault lasts, in seconds or as a string such as
        ``"5m"``; the default is 60 s in a search, and otherwise 20 s.  ``control_plane=True`` adds
        the API server and etcd to the targets.

        The block receives a ``Chaos``, which records the schedule.  When it has exited, all faults
        are healed, the routers have their sessions and routes, rollouts are complete, and the
        stopped or replaced pods serve again.

        Raises ``UsageError`` for an unknown target or fault, or inside another ``chaos`` block, and
        ``TimeoutError`` if a pod or a BGP session does not recover.  Raises ``PodwireError`` if a
        container of a pod that nothing restarts has failed, although no fault killed it.
        """
        from podwire.testing.search.chaos import chaos
        from podwire.testing.search.core.arguments import read_arguments

        return chaos(self, read_arguments(targets, faults, max_duration, control_plane), seed)
