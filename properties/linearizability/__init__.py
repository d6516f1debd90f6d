"""Check linearizability.

`checker.py` is the entry point.  It tries the log-linear checkers in `specialized/` first, and then the general search in `search.py`.

The modules use these terms:

- An operation is **called** (invoked) and **returns** (completes) at event indices.  It is **open** in between.
- A **pending** operation has no return.  It is still running or ended `info`, which Knossos calls crashed.
- To **place** an operation is to append it to the linearization that is being built.
- A search **passes** a return once that operation and all that returned earlier are placed.  A return's **rank** is its position among all
  returns.
- A **part** is the subhistory of one partition of the object, such as one key.
- To **refute** a history is to prove that it is not linearizable.
"""
