"""Test that the wheel contains only the package `killpoint` and the pytest plugin, with real files in place of symbolic links."""

import shutil
import subprocess
import sys
import tarfile
import zipfile
from email import message_from_string
from pathlib import Path

import pytest
from project_files import LAYERS, LINKED, ROOT, modules

import killpoint


def wheel(distribution: Path) -> zipfile.ZipFile:
    """Open the wheel."""
    (path,) = distribution.glob("*.whl")
    assert path.name.endswith("-py3-none-any.whl")
    return zipfile.ZipFile(path)


def packaged(name: str) -> str:
    """Return the path of a source file inside the wheel."""
    return name if name.startswith("killpoint/") else f"killpoint/{name}"


@pytest.mark.smoke
@pytest.mark.slow
def test_the_wheel_holds_every_module_under_one_name(distribution: Path) -> None:
    with wheel(distribution) as archive:
        names = {name for name in archive.namelist() if ".dist-info/" not in name}
        names.remove("_killpoint_pytest.py")
        assert {name for name in names if name.endswith(".py")} == {packaged(name) for name in modules(*LAYERS, "killpoint")}
        assert {name.partition("/")[0] for name in names} == {"killpoint"}
        assert all(archive.read(name) == (ROOT / name).read_bytes() for name in names)


@pytest.mark.slow
def test_the_wheel_holds_the_data_files(distribution: Path) -> None:
    files = [path for folder in ("assets", "templates") for path in (ROOT / "killpoint/report" / folder).iterdir()]
    assets = {packaged(path.relative_to(ROOT).as_posix()) for path in files}
    with wheel(distribution) as archive:
        c_files = {packaged(path.relative_to(ROOT).as_posix()) for path in (ROOT / "sim").rglob("*.[ch]")}
    statehouse = {f"killpoint/model/statehouse/{name}" for name in ("statehouse.proto", "statehoused.service")}
    assert {"killpoint/py.typed", *statehouse, *c_files, *assets} == {
        name for name in archive.namelist() if not name.endswith(".py") and ".dist-info/" not in name
    }


@pytest.mark.slow
def test_the_wheel_is_described(distribution: Path) -> None:
    with wheel(distribution) as archive:
        (description,) = (name for name in archive.namelist() if name.endswith("METADATA"))
        described = message_from_string(archive.read(description).decode())
        assert described["Name"] == "killpoint"
        assert described["Version"] == killpoint.__version__
        assert described["Requires-Python"] == ">=3.15"
        assert described["License-Expression"] == "Apache-2.0"
        assert any(name.endswith("licenses/LICENSE") for name in archive.namelist())


@pytest.mark.slow
def test_the_source_distribution_holds_files_and_no_links(distribution: Path) -> None:
    (path,) = distribution.glob("*.tar.gz")
    with tarfile.open(path) as archive:
        members = {member.name.partition("/")[2]: member for member in archive.getmembers()}
    assert all(member.isfile() for member in members.values())
    assert {packaged(name) for name in modules(*LAYERS, "killpoint")} <= set(members)
    assert {"README.md", "LICENSE", "pyproject.toml", "_killpoint_pytest.py"} <= set(members)


@pytest.mark.slow
def test_the_installed_package_is_the_wheel_and_its_commands_work(installed: Path, tmp_path: Path) -> None:
    def told(*command: str | Path) -> str:
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout

    file = told(installed, "-c", "import killpoint.sim.disk as disk; print(disk.__file__)").strip()
    assert Path(file).is_relative_to(installed.parent.parent.resolve())
    assert "civictrust" in told(installed.with_name("killpoint"), "scenarios")
    assert told(installed, "-c", "from importlib.util import find_spec; print(find_spec('sim'))").strip() == "None"


def copy_sources(folder: Path) -> None:
    """Copy the files that a build needs."""
    for name in (*LINKED, "killpoint"):
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "hatch_build.py", "_killpoint_pytest.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, folder)


@pytest.mark.smoke
@pytest.mark.slow
def test_an_editable_installation_makes_only_the_package_and_the_plugin_importable(tmp_path: Path) -> None:
    copy_sources(tmp_path)
    build = [sys.executable, "-c", "from hatchling.build import build_editable; build_editable('dist')"]
    subprocess.run(build, cwd=tmp_path, capture_output=True, check=True)
    with wheel(tmp_path / "dist") as archive:
        (path_file,) = (name for name in archive.namelist() if name.endswith(".pth"))
        folder = Path(archive.read(path_file).decode().strip())
    assert sorted(path.resolve() for path in folder.iterdir()) == [tmp_path / "_killpoint_pytest.py", tmp_path / "killpoint"]


@pytest.mark.slow
def test_a_checkout_without_symbolic_links_imports_and_builds_the_same_wheel(distribution: Path, tmp_path: Path) -> None:
    copy_sources(tmp_path)
    for name in LINKED:
        (tmp_path / "killpoint" / name).unlink()
        (tmp_path / "killpoint" / name).write_text(f"../{name}")
    imported = [sys.executable, "-c", "import killpoint.sim.noise as noise; print(noise.__file__)"]
    assert Path(subprocess.check_output(imported, cwd=tmp_path, text=True).strip()) == tmp_path / "sim" / "noise.py"
    subprocess.run([sys.executable, "-m", "build", "--no-isolation", "--wheel"], cwd=tmp_path, capture_output=True, check=True)
    with wheel(tmp_path / "dist") as built, wheel(distribution) as usual:
        assert sorted(built.namelist()) == sorted(usual.namelist())
