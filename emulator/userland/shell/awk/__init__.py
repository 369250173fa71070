"""The awk language: parser and interpreter."""
