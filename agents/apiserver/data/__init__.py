"""Generated OpenAPI documents and type tables, and their generators."""
