"""Explain a failure by running its schedule again with observers.  `failure.py` collects the explanations into one report."""
