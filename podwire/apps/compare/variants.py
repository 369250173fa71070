"""The networks that are compared, and their settings."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.apps.compare.scenario import BLOCK_SIZE
from podwire.apps.compare.sweeps import with_fields
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.agents.pod_network import Network
    from podwire.apps.compare.sweeps import Combination

# The prefix length of BLOCK_SIZE addresses.
BLOCK_LENGTH: Final = 33 - BLOCK_SIZE.bit_length()


@dataclass(frozen=True)
class Variant:
    """A network with its settings, as the cluster file has them."""

    settings: dict[str, Any] = field(default_factory=dict)
    # The largest cluster in virtual time, and why it is no larger.
    largest: tuple[int, str] = (1000, "not supported")

    @property
    def network(self) -> Network:
        return self.network_on(0)

    def network_on(self, racks: int) -> Network:
        """Return the network for this many racks, or for one segment; raises UsageError."""
        # YAML has types that JSON lacks, such as dates.
        text = json.dumps({"network": self.settings}, default=str)
        return load_spec(text, network=self.settings.get("type"), racks=racks or None).network

    @property
    def uses_etcd(self) -> bool:
        return not self.network.discovers_nodes


def known() -> dict[str, Variant]:
    """Return the variants of the built-in networks, by the names of their columns."""
    found = {}
    for name in networks.NAMES:
        kind = networks.find(name)
        for column, fields in kind.variants(BLOCK_LENGTH).items():
            largest = kind.largest_compared(column) or Variant.largest
            found[column] = Variant({"type": name, **fields}, largest)
    return found


def find(name: str, fields: Combination = ()) -> Variant:
    """Return a variant or any other pod network, with ``fields`` set but not yet validated.

    ``name`` must be the user's argument, because it can name a Python file to run.  Raises
    UsageError for an unknown name.
    """
    found = known().get(name)
    if isinstance(file := networks.from_argument(name), networks.NetworkFile):
        found = Variant({"type": file})
    elif found is None:
        try:
            networks.find(name)
        except UsageError as error:
            # Such as Calico's reflectors.
            more = ", ".join(name for name in known() if name not in networks.NAMES)
            raise UsageError(f"{error}; variants for comparison: {more}") from None
        found = Variant({"type": name})
    return Variant(with_fields(found.settings, fields), found.largest)
