"""Formats a report; names from the input stay text in every format.

``sections`` decides what a report says.  ``formats`` writes that as text and Markdown, and has the
JSON document.  ``picture`` draws the SVG, and the web page that contains it.  A new format needs a
function here, a method of ``Reachability``, and an entry in ``_FORMATS`` of ``cli/reach.py``.
"""
