"""Validation of the kinds in the core group."""
