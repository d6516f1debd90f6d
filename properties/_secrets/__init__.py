"""Recognize secrets, and mask them in every output.  This package imports nothing of ours, so that any layer can use it."""
