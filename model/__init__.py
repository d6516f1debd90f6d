"""Reference systems under test (CivicTrust, Statehouse, Shardex) and the Raft, log and Merkle tree libraries they use."""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.model, not as {__name__}: a bare import makes a second copy of every class"
)

# In a clone, this folder is reached through a symlink.  Resolve it, so that breakpoints set by real path work.
__path__[:] = map(os.path.realpath, __path__)
