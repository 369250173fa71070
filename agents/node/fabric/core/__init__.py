"""The pure decisions of a routed cluster's NICs: their ``neighbors``, and faults on ``hops``."""
