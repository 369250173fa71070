"""Warnings that are shown, but never raised."""

import warnings


def show_warning(text: str, category: type[Warning]) -> None:
    """Show a warning; ``-W error`` must not fail a write or a start that has succeeded."""
    try:
        warnings.warn(text, category, stacklevel=1)
    except category as warning:
        warnings.showwarning(warning, category, __file__, 0)
