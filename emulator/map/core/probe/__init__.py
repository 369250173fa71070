"""A probe on the map, and the files of ``podwire trace``.

``legs`` translates a trace's stages into pods, devices and Services, ``placement`` gives them
coordinates, and ``overlay`` draws them.  ``report`` has the same stages as text and tables, and
``document`` combines both into an SVG or HTML file.
"""
