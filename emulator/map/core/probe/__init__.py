"""A probe on the map: its way, the overlay that draws it, and the files of ``podwire trace``."""
