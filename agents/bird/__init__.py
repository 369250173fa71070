"""A BGP speaker that behaves like BIRD.

``core/config.py`` defines the configuration, ``core/speaker.py`` has the logic, ``daemon.py`` does
the I/O, and ``core/snapshot.py`` exposes the state for display.
"""
