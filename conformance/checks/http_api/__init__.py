"""The checks of conformance/http-api."""
