"""BIRD's filters as typed syntax trees, and their evaluation."""
