"""The mutually authenticated TLS connection between two machines.

A link that is silent for 3 s, or carries a malformed or oversized frame, is closed and dialed
again, and the connections through it are reset.  The machines' clocks may differ, because
certificates are valid from 30 days before the cluster's creation, and for ten years.
"""
