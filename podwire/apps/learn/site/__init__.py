"""Exports lessons as a static site that runs a cluster in the browser.

The export (``export.py``) runs on the host:

- ``npm.py`` verifies and caches the pinned packages, which ``download.py`` fetches, and
  ``bundle.py`` packs the runtime.
- ``entries.py`` converts the lessons' Markdown to trees of elements, and ``limitations.py`` rejects
  lessons that need more than a browser has.
- ``app/`` is the page.  Its ``map/`` replaces the start and the transport of a copy of the
  dashboard.
"""
