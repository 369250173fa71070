"""The decisions of the operator; pure."""
