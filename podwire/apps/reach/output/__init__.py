"""Formats a report; names from the input stay text in every format.

``sections`` decides what a report says, and in which order.  ``connections`` lists the connections
for it: ``groups`` finds those that are alike, ``names`` names their ends, and ``causes`` merges
their causes.  ``findings`` merges the findings that have one cause.

``formats`` writes the sections as text, and has the JSON document; ``markdown`` fits them into a
comment.  ``picture`` draws the SVG, and the web page that contains it; ``grid`` draws the matrix of
a large report.

A new format needs a function here, a method of ``Reachability``, and an entry in ``_FORMATS`` of
``cli/reach.py``.
"""
