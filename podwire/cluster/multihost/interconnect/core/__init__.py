"""The decisions of an interconnect, without I/O."""
