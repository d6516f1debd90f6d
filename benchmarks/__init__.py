"""Killpoint's benchmarks.  README.md lists the commands."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
"""The root of the checkout."""
