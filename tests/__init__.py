"""Podwire's tests.  CONTRIBUTING.md describes how to run and write them.

- ``unit`` mirrors the installed package, ``property`` generates inputs, and ``sim`` runs in virtual
  time.
- ``e2e`` uses real processes, ``interop`` real peers, ``compose`` a real Docker engine,
  ``upstream`` the real control plane, and ``chart`` the Helm chart on a real Kubernetes.
- ``lowest`` uses the oldest dependencies, and ``released`` data from earlier releases.
- ``conformance`` runs the upstream Kubernetes tests.
- ``generated`` runs generated faults, graphs and programs, for as many seeds as time allows.
- ``mutants`` plants bugs for the gate, ``bench`` has the benchmarks, and ``support`` the shared
  helpers.
"""
