"""Explains why nodes do not reach each other: machines, links, firewalls, daemons, sessions."""
