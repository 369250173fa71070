"""Turns the state of a cluster into a picture and its panels; no I/O."""
