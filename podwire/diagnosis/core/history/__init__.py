"""Derives causes from what has happened, for faults that come and go.

A cluster can look healthy at one moment and fail its clients a second later.  The evidence has
three records of the past, and a module reads each:

- ``losses``: the packets of real clients that the nodes have dropped.
- ``lapses``: the times at which a container, a session or a server was down.
- ``repeated_changes``: the commands and writes that occur again and again in the journal.

``periods`` compares their times, and decides whether something *flaps*: it has failed three times,
has worked in between, and its next failure is not overdue.  ``flapping`` combines the records into
the findings of ``diagnose``, and ``recent_outages`` into the cause or the note of a trace.

Machines have separate clocks, so every time here is an *age*: seconds before the evidence was read.
"""
