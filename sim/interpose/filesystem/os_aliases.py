"""Patch the references to functions of `os` that the standard library took at import."""

import os
import tempfile
from collections.abc import Iterable, Iterator
from types import FunctionType

from ...engines.patches import Patch

__all__ = ["list_aliases"]

_SUPPORTS = ("supports_dir_fd", "supports_effective_ids", "supports_fd", "supports_follow_symlinks")
"""`shutil` and others look functions up in these sets of `os` before they pass an option."""


def list_aliases(patches: Iterable[Patch]) -> Iterator[Patch]:
    """Yield the patches that give these references the replacements in `patches`."""
    replacements = {patch.name: patch.replacement for patch in patches if patch.owner is os}
    for name in _SUPPORTS:
        supported = getattr(os, name)
        yield Patch(os, name, supported | {ours for function, ours in replacements.items() if getattr(os, function) in supported})
    closer = tempfile._TemporaryFileCloser  # type: ignore[attr-defined]
    for name, method in vars(closer).items():
        if os.unlink in (getattr(method, "__defaults__", None) or ()):
            defaults = tuple(replacements["unlink"] if value is os.unlink else value for value in method.__defaults__)
            yield Patch(closer, name, FunctionType(method.__code__, method.__globals__, name, defaults, method.__closure__))
