"""The bundled systems as real processes behind one interface, for `benchmarks.bundled.growth`."""
