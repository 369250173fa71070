"""The pure part of a router: its BGP ``config``, and the test for ``convergence``."""
