"""Which worker runs which file in ``make test``."""
