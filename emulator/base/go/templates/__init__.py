"""Go's text/template over JSON values, for ``docker --format`` and ``kubectl -o go-template``.

``syntax`` parses, ``execution`` renders, and ``functions`` has the predefined functions.
Named templates (``define``, ``template``, ``block``) are not supported.
"""
