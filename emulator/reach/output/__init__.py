"""Formats a report; names from the input stay text in every format."""
