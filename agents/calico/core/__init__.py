"""Decisions of calico-node itself (pure); each of Calico's components has a separate ``core``."""
