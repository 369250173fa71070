"""What the parts of one node's speaker share: its layer 2 and BGP halves, and its pod."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.metallb.core.options import Options

LAYER_2: Final = "layer2"
BGP: Final = "bgp"


class Announced(NamedTuple):
    """A Service's addresses, and their interfaces or BGP peers.

    ``is_appointed`` is True if the control plane names this node as the only one.
    """

    ips: tuple[str, ...]
    through: tuple[str, ...]
    is_appointed: bool = False


class SpeakerState:
    """Calls its ``watchers`` after each change."""

    def __init__(self) -> None:
        self.is_installed = False
        # The options of the running speaker containers; pods can overlap, and the newest counts.
        self.pods: list[Options] = []
        # Whether the container that exited last was killed, and so had no time to leave memberlist.
        self.was_killed = False
        # Leaves memberlist; it is called before the daemon terminates in an orderly way.
        self.leave: Callable[[], None] = lambda: None
        # By protocol and by the key of the Service.
        self.announced: dict[str, Mapping[str, Announced]] = {LAYER_2: {}, BGP: {}}
        self.watchers: list[Callable[[], None]] = []

    @property
    def options(self) -> Options | None:
        """The options of the installation's pod on this node."""
        return self.pods[-1] if self.is_installed and self.pods else None

    @property
    def is_active(self) -> bool:
        """Whether the node may announce: always, unless an installation has no pod here."""
        return bool(self.pods) or not self.is_installed

    def set_announced(self, protocol: str, services: Mapping[str, Announced]) -> None:
        """Replace the Services of a protocol."""
        if services != self.announced[protocol]:
            self.announced[protocol] = services
            self.changed()

    def changed(self) -> None:
        """Call the watchers."""
        for watcher in self.watchers:
            watcher()
