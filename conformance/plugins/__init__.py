"""What pytest needs beyond its own plugins."""
