"""The result types of ``podwire.Cluster``: traces and finished commands."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire import features
from podwire.cluster.client.trace_text import heading
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.diagnosis.core.model.change import Change
    from podwire.diagnosis.core.packets import flooding
    from podwire.diagnosis.trace_result import Traced
else:
    flooding = features.deferred("diagnosis.core.packets.flooding")


class Completed(NamedTuple):
    """The result of ``Cluster.exec``: the command's ``exit_code``, ``stdout`` and ``stderr``.

    It is true if ``exit_code`` is 0.
    """

    exit_code: int
    stdout: str
    stderr: str

    def __bool__(self) -> bool:
        return self.exit_code == 0


class Hop(NamedTuple):
    """One node or pod on the path of a traced probe.

    ``node`` is the node's name, and ``pod`` the pod's name, or ``""`` for the node itself.
    ``steps`` lists what happened to the probe there, as ``podwire trace`` shows it.
    """

    node: str
    pod: str
    steps: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Trace:
    """The result of ``Cluster.trace``: the path of one probe.

    ``delivered``, like the trace itself, is true if the client would succeed.  ``hops`` lists each
    ``Hop`` in order.  ``reason`` describes the response, or why there was none.  ``text``, which
    ``str()`` also returns, is the output of ``podwire trace``.  ``cause`` names the root cause of a
    failure or a degradation, and ``remedy`` how to repair it; both are ``""`` if the target is
    healthy.
    ``path`` has the stages of the short path, as in ``podwire trace -o json``.
    ``failure_share`` estimates the fraction of the client's attempts that fail, from 0 to 1.
    ``diff`` shows what a long command of the remedy changes.
    ``changes`` has each ``Change`` that touches the path of a failure, newest first.
    ``kind`` and ``replaced_kinds`` are those of the cause, as in a ``Finding``, or empty.
    """

    delivered: bool
    hops: tuple[Hop, ...]
    reason: str
    text: str
    cause: str = ""
    remedy: str = ""
    path: tuple[Mapping[str, Any], ...] = ()
    failure_share: float = 0.0
    diff: tuple[str, ...] = ()
    changes: tuple[Change, ...] = ()
    kind: str = ""
    replaced_kinds: tuple[str, ...] = ()

    @property
    def commands(self) -> tuple[str, ...]:
        """The remedy's command lines for a shell, in order; some only show where to look."""
        return Remedy.of(self.remedy).commands

    def __str__(self) -> str:
        return self.text

    def __bool__(self) -> bool:
        return self.delivered

    def __repr__(self) -> str:
        """Be short, because pytest truncates the value of a failed ``assert``."""
        verdict = "delivered" if self.delivered else "failed"
        return f"<Trace {verdict}: {self.cause or self.reason}>"

    @classmethod
    def of(cls, traced: Traced) -> Trace:
        """Build a ``Trace`` from raw steps, merging consecutive steps at one place into a hop."""
        hops: list[Hop] = []
        place = ""
        for step in flooding.without_copies(traced.steps):
            here = heading(step, traced.pods)
            text = f"{step['stage']}: {step['detail']}"
            if here == place:
                hops[-1] = hops[-1]._replace(steps=(*hops[-1].steps, text))
            else:
                hops.append(Hop(step["node"], traced.pods.get(step["netns"], ""), (text,)))
            place = here
        return cls(
            traced.delivered,
            tuple(hops),
            traced.reason,
            traced.text(),
            traced.cause,
            traced.remedy,
            tuple(traced.path),
            traced.failure_share,
            traced.diff,
            traced.changes,
            traced.kind,
            traced.replaced_kinds,
        )
