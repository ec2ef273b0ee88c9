"""The suite conformance/tests/test_kinds.py: the tables of clients and topics, and the session that each pair runs."""
