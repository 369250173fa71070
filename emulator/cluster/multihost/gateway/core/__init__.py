"""The decisions of a gateway, without I/O."""
