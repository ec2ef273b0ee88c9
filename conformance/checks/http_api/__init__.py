"""The checks of conformance/tests/test_http_api.py."""
