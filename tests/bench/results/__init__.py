"""The tables of docs/benchmarks.md: ``python -m tests.bench.results [--write] [SECTION ...]``.

A section is a function that measures one table and yields its lines.  ``run`` lists the sections
and isolates their failures, ``setup`` has their sizes and the versions that they measure,
``page`` replaces a table in the page, and ``readme`` derives the README's figures from the page.
Each quantity belongs to exactly one section.
"""
