"""Shipped C files are compiled once, into a private cache."""

import ctypes
import shutil
import sys
import tempfile

import pytest

from killpoint.sim.base.c_library import BuildError, build_library, find_cache_folder

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="needs Linux and a C compiler")


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("CC", raising=False)
    path = tmp_path / "answer.c"
    path.write_text("int answer(void) { return 42; }")
    return path


def test_a_library_is_compiled_once_for_each_content(source, monkeypatch):
    library = build_library(source)
    assert ctypes.CDLL(str(library)).answer() == 42
    assert list(library.parent.iterdir()) == [library]
    monkeypatch.setenv("PATH", "")
    assert build_library(source) == library
    source.write_text("int answer(void) { return 43; }")
    with pytest.raises(BuildError, match=r"the test needs a C compiler.*apt install gcc"):
        build_library(source, "the test")


def test_an_error_of_the_compiler_is_shown(source):
    source.write_text("#include <missing_header.h>")
    with pytest.raises(BuildError, match=r"(?s)could not compile.*missing_header"):
        build_library(source)


def test_a_cache_that_others_can_write_to_is_not_used(source, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    shared = find_cache_folder("libraries").parent
    shared.chmod(0o777)
    assert not find_cache_folder("libraries").is_relative_to(shared)


def test_another_platform_is_refused(source, monkeypatch):
    monkeypatch.setattr(sys, "platform", "darwin")
    with pytest.raises(BuildError, match="needs Linux with glibc"):
        build_library(source)
