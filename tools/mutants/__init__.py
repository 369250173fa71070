"""Mutation testing: how many one-line bugs do the gate's tests catch?

``make mutants`` changes one operator, constant, condition or statement at a time, runs the tests
that execute that line, and lists the mutants that no test notices.

1. ``scope.py`` chooses the source lines and the test files.
2. ``mutations.py`` lists the mutants of each file.
3. ``session.py`` collects the tests once, and records which lines each of them executes.  For each
   mutant it forks, replaces the code of one function in memory, and stops at the first failure.
4. ``report.py`` prints the survivors and the share that was caught.

No file is changed.  A mutant that a direct test catches costs a fraction of a second; a survivor
costs all the tests that execute it.  Only the bodies of functions are mutated, and code that runs
during an import or in another process keeps its original form.  Some survivors behave exactly as
the original does, so 100 % is not the aim.

The established tools do not fit.  mutmut runs a rewritten copy of the tree, and skips properties
and other decorated functions.  Cosmic Ray starts pytest again for each mutant, which takes seconds.
"""
