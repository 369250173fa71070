"""The values and decisions of a cluster on many machines, without I/O."""
