"""The pure part of a router."""
