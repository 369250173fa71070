"""Drawing, simplifying and writing fault schedules; no I/O, clock or hidden randomness."""
