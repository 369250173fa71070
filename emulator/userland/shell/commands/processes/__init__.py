"""Commands that list, signal and time processes."""
