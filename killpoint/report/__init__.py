"""Space-time diagrams, tables and summaries of recorded runs.  This package never imports `model` or `explore`."""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.report, not as {__name__}: a bare import makes a second copy of every class"
)

# A clone reaches this folder through a symbolic link.  Resolve it, so that debuggers see the paths that editors open.
__path__[:] = map(os.path.realpath, __path__)
