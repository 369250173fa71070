"""The Markdown of lessons.  Only the host parses it; the page receives the result."""
