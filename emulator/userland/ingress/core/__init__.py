"""Translates Ingresses into an nginx configuration."""
