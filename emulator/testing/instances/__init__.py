"""One run of a served program: which code belongs to it, and how that code is stopped."""
