"""Authorization logic without I/O."""
