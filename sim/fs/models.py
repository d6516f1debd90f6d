"""The names of the persistence models, which decide what a power loss can do to a disk."""

__all__ = ["EXT4", "LEGACY", "MODELS", "POSIX"]

POSIX = "posix"
"""Only what was synced is safe."""

EXT4 = "ext4"
"""ext4 with its default mount options: `data=ordered`, `delalloc` and `auto_da_alloc`."""

LEGACY = "legacy"
"""The rules of schedule files that have no `persistence` field.  They cannot be chosen for new runs."""

MODELS = (POSIX, EXT4)
"""The models that users can choose, the default first."""
