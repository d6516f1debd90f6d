"""Search for failures: schedule generation, campaigns, shrinking, crash sweeps and drills.  This package never imports `model`."""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.explore, not as {__name__}: a bare import makes a second copy of every class"
)

# In a checkout this folder is reached through a symbolic link.  Resolve it, so that breakpoints set in an editor match.
__path__[:] = map(os.path.realpath, __path__)
