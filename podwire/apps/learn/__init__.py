"""``podwire learn``: lessons that break a cluster and check the learner's repair with packets.

- ``lesson.py`` parses lesson files, which cannot reach the host.  ``prose/`` parses their Markdown,
  only on the host.
- ``session.py`` runs a lesson with processes.  ``probes.py`` creates the checks' fresh pods, and
  ``persistence.py`` saves steps to a machine's boot script (``agents/node/boot_script.py``).
- ``attempt.py`` holds a learner's progress, such as the current step of a walk-through.
- ``verification.py`` runs a lesson in virtual time, and ``tricks.py`` has the general wrong repairs
  that it tries.  ``walkthrough_verification.py`` follows a walk-through's steps in the page's shell
  (``cli/virtual_shell/typist.py``).
- ``site/`` exports lessons for a browser.
"""
