"""Optional numba versions of the search and of two specialized checkers.  They give the same results as the Python code."""
