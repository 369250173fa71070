"""Compares TCP's goodput, retransmissions and request latency with recordings of Linux.

A row (``rows``) is a link, impaired alike in both directions, and a workload on one connection
(``workloads``).  ``linux.toml`` has each run of each row on Linux with Reno.  ``in_pods`` runs the
same workload in virtual time between two nodes, once with ``impair`` and once with ``tc``, and
``comparison`` has the bands::

    python -m tests.generated.tcp --jobs 2
    python -m tests.generated.tcp --rows jitter --tools tc --runs 3 --verbose

``record`` boots Debian's user-mode-linux, which needs no netem in the host's kernel.  It measures
real time, so the host should be idle.  Random rows show whether TCP merely fits the known ones::

    python -m tests.generated.tcp.record
    python -m tests.generated.tcp.record --add "rate=2000 delay=10 loss=1 size=1000000"
    python -m tests.generated.tcp.record --held-out 10 --seed 1

The packets are not quite alike.  Linux's 1,398 bytes of data, with timestamps, take 1,464 bytes of
the rate.  Podwire's 1,410 take 1,464 with ``tc`` on flannel.1, and 1,500 with ``impair``, which
counts VXLAN's headers.
"""
