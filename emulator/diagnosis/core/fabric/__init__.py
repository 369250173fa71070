"""Causes in a network of routers and links; only routed clusters import this package."""
