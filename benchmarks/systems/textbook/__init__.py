"""Pairs of a correct and a broken system, from published descriptions of classic bugs.  `search.textbook` runs them."""
