"""A cluster in a browser tab: the Python side of the page that `podwire learn export` writes.

The page's worker runs this package under Pyodide.  `session.py` handles the page's messages.  Except for
`boot.py` and `replacements/`, the package also runs on CPython, and needs no thread, process or real socket.
"""
