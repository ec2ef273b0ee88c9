"""What the tests do with clients and clusters, and what they expect."""
