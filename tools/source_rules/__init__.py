"""The rules for the source that neither ruff nor the import contracts can express.

``make lint`` checks them in one pass, which reads, parses and walks each file once.  A rule is a
function that takes a ``SourceFile`` and yields the nodes that violate it; the first line of its
docstring is the message.  To add one, list it in ``RULES`` in ``check.py``, and add an example to
``tests/unit/suite/test_source_rules.py``.
"""
