"""Explains packets that the kernels of nodes and pods lose, or the links between them."""
