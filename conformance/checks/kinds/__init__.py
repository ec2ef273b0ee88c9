"""The suite conformance/kinds: the tables of clients and topics, and the session that each pair runs."""
