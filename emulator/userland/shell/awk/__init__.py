"""The language awk."""
