"""Random system calls give the same results, and leave the same tree, in a host and in a real temporary folder."""

import contextlib
import os
import shutil
import stat
import sys
import tempfile

import pytest
from effort import effort
from hypothesis import seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

if sys.platform != "linux":
    pytest.skip("hosts imitate Linux", allow_module_level=True)

import fcntl

from both_kernels import Host, attempt, usual_umask

# A path has at most one `..` and a link has none, so nothing leaves the folder around the working directory.
NAMES = st.sampled_from(["a", "b", "d", "e", "s", "d/a", "d/e", "d/s", "e/a", "s/a", "d/e/a"])
TARGETS = NAMES | st.sampled_from([".", "a/", "d/"])
PATHS = st.one_of(NAMES, NAMES, NAMES, st.sampled_from([".", "a/", "d/", "s/", "b/", "d/.", "d/..", "s/../b", "d//a", "./a", "a/."]))
OPTIONS = [os.O_CREAT, os.O_CREAT, os.O_EXCL, os.O_TRUNC, os.O_APPEND, os.O_NOFOLLOW, os.O_DSYNC]
FLAGS = st.just(os.O_DIRECTORY) | st.builds(
    lambda access, options: access | sum(set(options)),
    st.sampled_from([os.O_RDWR, os.O_RDONLY, os.O_WRONLY]),
    st.lists(st.sampled_from(OPTIONS), max_size=3),
)
MODES = st.sampled_from([0o700, 0o755, 0o777])
SIZES = st.sampled_from([0, 1, 5, 600, 5000, -1])
DATA = st.builds(lambda letter, size: letter * size, st.sampled_from([b"x", b"y"]), st.sampled_from([3, 0, 700]))
SLOTS = st.integers(0, 5)


def describe(found):
    return found.st_mode, *(() if stat.S_ISDIR(found.st_mode) else (found.st_size, found.st_nlink))


def snapshot(folder=".."):
    tree = {}
    for name in os.listdir(folder):
        path = f"{folder}/{name}"
        found = os.lstat(path)
        if stat.S_ISREG(found.st_mode):
            with open(path, "rb") as file:
                tree[name] = describe(found), file.read()
        else:
            tree[name] = describe(found), snapshot(path) if stat.S_ISDIR(found.st_mode) else os.readlink(path)
    return tree


def populate(_descriptors):
    os.mkdir("work")
    os.chdir("work")
    os.mkdir("d")
    os.symlink("d", "s")


class FileOperations(RuleBasedStateMachine):
    """Every rule is a function of the side's own list of descriptors."""

    def __init__(self):
        super().__init__()
        self.cleanup = contextlib.ExitStack()
        folder = tempfile.mkdtemp()
        self.cleanup.callback(shutil.rmtree, folder)
        self.cleanup.enter_context(contextlib.chdir(folder))
        self.cleanup.enter_context(usual_umask())
        self.real, self.simulated = [], []
        self.host = None

    @initialize(persistence=st.sampled_from(["posix", "ext4"]))
    def start(self, persistence):
        self.host = self.cleanup.enter_context(contextlib.closing(Host(persistence)))
        self.compare(populate)
        self.open("a", os.O_RDWR | os.O_CREAT, 0o700)

    def compare(self, call):
        expected = attempt(call, self.real), snapshot()
        assert self.host.run(lambda: (attempt(call, self.simulated), snapshot())) == expected

    def on_descriptor(self, slot, call):
        self.compare(lambda descriptors: call(descriptors[slot % len(descriptors)]))

    def teardown(self):
        with self.cleanup:
            for descriptor in self.real:
                os.close(descriptor)

    @rule(path=PATHS, flags=FLAGS, mode=MODES)
    def open(self, path, flags, mode):
        self.compare(lambda descriptors: descriptors.append(os.open(path, flags, mode)))

    @precondition(lambda self: len(self.real) > 1)
    @rule(slot=SLOTS)
    def close(self, slot):
        self.compare(lambda descriptors: os.close(descriptors.pop(slot % len(descriptors))))

    @rule(slot=SLOTS)
    def duplicate(self, slot):
        self.compare(lambda descriptors: descriptors.append(os.dup(descriptors[slot % len(descriptors)])))

    @rule(slot=SLOTS, data=DATA, offset=st.none() | SIZES)
    def write(self, slot, data, offset):
        self.on_descriptor(slot, lambda fd: os.write(fd, data) if offset is None else os.pwrite(fd, data, offset))

    @rule(slot=SLOTS, size=SIZES, offset=st.none() | SIZES)
    def read(self, slot, size, offset):
        self.on_descriptor(slot, lambda fd: os.read(fd, size) if offset is None else os.pread(fd, size, offset))

    @rule(slot=SLOTS, offset=SIZES, whence=st.sampled_from([os.SEEK_SET, os.SEEK_CUR, os.SEEK_END]))
    def seek(self, slot, offset, whence):
        self.on_descriptor(slot, lambda fd: stat.S_ISREG(os.fstat(fd).st_mode) and os.lseek(fd, offset, whence))

    @rule(slot=SLOTS, path=st.none() | PATHS, size=SIZES)
    def truncate(self, slot, path, size):
        self.on_descriptor(slot, lambda fd: os.truncate(fd if path is None else path, size))

    @rule(slot=SLOTS, kind=st.sampled_from([fcntl.LOCK_SH, fcntl.LOCK_EX, fcntl.LOCK_UN]))
    def lock(self, slot, kind):
        self.on_descriptor(slot, lambda fd: fcntl.flock(fd, kind | fcntl.LOCK_NB))

    @rule(slot=SLOTS)
    def sync_and_inspect(self, slot):
        self.on_descriptor(slot, lambda fd: (os.fsync(fd), describe(os.fstat(fd)), fcntl.fcntl(fd, fcntl.F_GETFL)))

    @rule(slot=SLOTS, name=st.sampled_from("abe"), call=st.sampled_from(["mkdir", "unlink", "rmdir"]))
    def change_below_a_descriptor(self, slot, name, call):
        self.on_descriptor(slot, lambda fd: getattr(os, call)(name, dir_fd=fd))

    @rule(path=PATHS, call=st.sampled_from(["mkdir", "mkdir", "unlink", "rmdir"]))
    def change_one_name(self, path, call):
        self.compare(lambda _: getattr(os, call)(path))

    @rule(source=PATHS, new=PATHS)
    def rename(self, source, new):
        def call(_):
            result = attempt(os.rename, source, new)
            # Which of two errors comes first here depends on the version of the kernel.
            return "ENOTDIR" if result == "ENOTEMPTY" and "/" in (source[-1], new[-1]) else result

        self.compare(call)

    @rule(source=PATHS, new=PATHS)
    def link(self, source, new):
        self.compare(lambda _: os.link(source, new, follow_symlinks=False))

    @rule(text=TARGETS, path=PATHS)
    def symlink(self, text, path):
        self.compare(lambda _: os.symlink(text, path))

    @rule(path=PATHS, mode=MODES)
    def chmod(self, path, mode):
        self.compare(lambda _: os.chmod(path, mode))

    @rule(path=PATHS)
    def look(self, path):
        looks = (lambda: describe(os.stat(path)), lambda: describe(os.lstat(path)), lambda: sorted(os.listdir(path)))
        self.compare(lambda _: [*map(attempt, looks), attempt(os.readlink, path)])


TestFileOperations = pytest.mark.smoke(seed(1)(FileOperations).TestCase)
TestFileOperations.settings = settings(max_examples=effort(50, 150), stateful_step_count=40, deadline=None, database=None)
