"""The pure decisions of a routed cluster's NICs."""
