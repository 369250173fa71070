"""Hypothesis strategies that many tests share."""

from __future__ import annotations

from hypothesis import strategies as st

# All characters that UTF-8 can encode.  They are also the default of ``st.text``, but in a fresh
# clone, Hypothesis then takes seconds to find them by encoding each one.
UNICODE = st.characters(exclude_categories=["Cs"])
