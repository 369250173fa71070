"""What diagnosis asks a node's daemons about traffic that fails, and what they answer.

A pod network answers in ``NodeNetwork.reasons``.  ``agents/node/control/failures/reasons.py``
lists the other daemons that are asked.  Diagnosis turns a ``Reason`` into a ``Finding``.

Both records travel between processes as JSON lists, whose receiver passes each item to the
constructor.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

# The kind of a detail that names the setting by which a local pod's request keeps its source.  It
# counts only if the reply is seen to lack a route; diagnosis adds that fact to the cause.
NOT_MASQUERADED: Final = "not-masqueraded"


class Question(NamedTuple):
    """Why do packets from ``source`` to ``address`` not arrive?

    A failed connection raises one question for each address on its path: the one that the client
    used, the endpoint, and the client's own if the reply is lost.  ``protocol`` is "tcp", "udp" or
    "icmp", and ``port`` is 0 for a ping or a reply.  ``path`` has the machines that the packet
    passed; it ended at the last one.
    """

    source: str
    address: str
    port: int
    protocol: str
    path: tuple[str, ...]


class Reason(NamedTuple):
    """A daemon's decision that keeps the traffic of a ``Question`` from working.

    ``kind`` is a stable identifier, as of a finding.  ``cause`` is one sentence that names the
    setting and its value; ``effect`` is one on what the daemon therefore did on this node.
    Nodes that report the same cause share a finding.  ``remedy`` is one sentence without a period,
    and ``commands`` are the argument lists of the commands that follow it; Podwire quotes them,
    and adds ``--name`` to a ``podwire`` command.

    ``subject`` is the kind, name and namespace of the object that has the setting; without one,
    the finding is about this node.  With ``is_detail``, the decision is usually harmless, so it
    counts only if diagnosis finds a cause of this ``kind`` by itself.

    If the remedy allows something that is not known to have worked, ``opens`` names that, as in
    "all addresses of pool a to clients".  Diagnosis then warns that it may be closed on purpose.
    """

    kind: str
    cause: str
    remedy: str
    commands: Sequence[Sequence[str]] = ()
    effect: str = ""
    subject: tuple[str, str, str] | None = None
    is_detail: bool = False
    opens: str = ""
