"""The annotations by which a node sets fields of its Node; nodes do not import the kinds."""

from typing import Final

# The annotation from which the API server sets ``spec.podCIDRs``, with commas between the subnets.
POD_CIDRS: Final = "podwire.dev/pod-cidrs"
