"""Codecs for BGP messages and path attributes."""
