"""Shows what the long command of a remedy changes, as a diff.

The diff is derived from the printed command itself, so it works for the remedies of all explainers
and daemons, and cannot disagree with what users paste:

- ``writes`` applies the command to the objects of the evidence, without I/O.
- ``rendering`` turns two versions of an object into a few lines.
- ``creations`` adds the deleted objects that a created one needs.
- ``releases`` names the Helm releases that own these objects.
- ``remedies`` combines these for a finding.
- ``layout`` arranges the command, the advice and the diff for reading.
"""
