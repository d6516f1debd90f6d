"""Choose the crashes to try at an injection point.  Crash sweeps and the single faults of a search share this package."""
