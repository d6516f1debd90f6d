"""Play the saved steps of a machine inside a `Session`, for replays and for shrinking.  A search never does that."""
