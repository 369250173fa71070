"""Commands that print what the kernel has counted and logged."""
