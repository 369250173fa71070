"""ReplicaSets: maintains the desired number of pods."""
