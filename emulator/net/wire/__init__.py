"""Codecs for packets, frames and capture files, without I/O."""
