"""Hand-written frames and the cases that use them."""
