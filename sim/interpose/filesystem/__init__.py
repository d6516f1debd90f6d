"""Files and folders: `open`, `mmap`, `tempfile`, `fcntl` and the functions of `os` on a host's disk, and the project's real files."""
