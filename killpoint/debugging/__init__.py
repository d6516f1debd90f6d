"""Look inside a replayed run: its state at one time, its difference from another run, and pdb in its hosts."""
