"""Warnings that are shown, but never raised."""

import warnings


def show_warning(text: str, category: type[Warning]) -> None:
    """Show a warning; ``-W error`` must not fail a write or a start that has succeeded."""
    try:
        # With line 0, Python prints no source line, which would say nothing about the cause.
        registry = globals().setdefault("__warningregistry__", {})
        warnings.warn_explicit(text, category, __file__, 0, __name__, registry)
    except category as warning:
        warnings.showwarning(warning, category, __file__, 0)
