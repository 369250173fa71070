"""Programs for contributors: test selection, mutants, source rules and pictures."""
