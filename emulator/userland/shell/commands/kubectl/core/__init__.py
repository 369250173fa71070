"""kubectl's output and request bodies, without I/O."""
