"""The annotations by which a node reports its subnets; nodes do not import the kinds."""

from typing import Final

# The annotation from which the API server sets ``spec.podCIDRs``, with commas between the subnets.
POD_CIDRS: Final = "podwire.dev/pod-cidrs"
# The subnets of the node's pods, with commas between them.
POD_SUBNETS: Final = "podwire.dev/pod-subnets"
