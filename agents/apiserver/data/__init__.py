"""The OpenAPI documents and type tables that ``tools/api_data`` builds, and the default roles."""
