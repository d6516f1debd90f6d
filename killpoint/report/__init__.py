"""Space-time diagrams, tables and summaries of recorded runs.  This package never imports `model` or `explore`."""
