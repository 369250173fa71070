"""Explains a failed attempt, with the obstacles of the whole cluster at hand."""
