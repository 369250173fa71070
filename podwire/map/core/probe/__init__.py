"""Shows a probe on the map, and writes the files of ``podwire trace``.

A *probe* is a trace that was started from the map or is drawn on it.  Diagnosis divides its path
into *stages*, such as "send", "service", "wire" and "deliver".  Three steps draw them:

1. ``legs`` translates each stage into the pods, devices and Services that it passes: a ``Leg``.
2. ``placement`` gives each leg its coordinates in a layout: a ``Track``.
3. ``overlay`` draws the tracks, with their numbers and the place where the packet was dropped.

``report`` has the same stages as text and tables, and ``document`` combines the picture and the
report into an SVG or HTML file.
"""
