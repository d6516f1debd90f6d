"""Run an earlier commit's unedited examples, and its tests of the public API, against this checkout.

A difference is a test that passes with the commit's own source and does not pass with this one.  Each needs a reason in
tests/releases/differences.toml.  The exit code is 0 if all have one, 1 if not, and 2 if nothing could be compared.

Results and logs stay in build/release-check, so an interrupted check resumes.  A change of the source or the packages begins a new check.
"""

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from importlib import metadata
from pathlib import Path
from xml.etree import ElementTree as ET

ROOT = Path(__file__).resolve().parents[1]
REASONS = "tests/releases/differences.toml"
KINDS = ("corrected result", "leak", "wording", "drawn schedules", "internal")
SOURCE = ("killpoint", "explore", "model", "properties", "real", "report", "sim", "_killpoint_pytest.py")
HARNESS = ("tests/conftest.py", "tests/cpu_times.py", "tests/extras.py", "tests/late_rewriting.py")
"""These files tune the suite through internal names, so they must match the source."""
PUBLIC_TESTS = re.compile(
    r"tests/(testing|plugin|cli|analysis|examples|releases|properties/(workloads|invariants|run_properties|models))/"
    r"|tests/test_|tests/project/test_(guide|readme|manual_pages|reference_examples|extensions|released_names)"
)
USES_EXAMPLES = re.compile(r'examples/|/ "examples"')
PASSED = "passed"
CRASHED = "failed: pytest exited with"


def list_modules(tree: Path, paths: list[str]) -> list[str]:
    """Return the test modules below `paths`, or by default those that test the public API or run an example."""
    names = sorted(path.relative_to(tree).as_posix() for path in tree.glob("tests/**/test_*.py"))
    if not paths:
        return [name for name in names if PUBLIC_TESTS.match(name) or USES_EXAMPLES.search((tree / name).read_text(encoding="utf-8"))]
    selected = []
    for path in paths:
        found = [name for name in names if Path(name).is_relative_to(path)]
        if not found:
            raise ValueError(f"the commit has no test module in {path}: give a path such as tests/cli")
        selected += found
    return list(dict.fromkeys(selected))


def run_git(*arguments: str) -> bytes:
    """Return the output of git.  Raise ValueError if it fails."""
    done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, check=False)
    if done.returncode:
        raise ValueError(f"git {' '.join(arguments)}: {done.stderr.decode().strip()}; name a commit that this clone has fetched")
    return done.stdout


def extract_commit(commit: str, tree: Path) -> None:
    """Write the files of a commit to a new folder."""
    tree.mkdir()
    subprocess.run(["tar", "-x", "-C", tree], input=run_git("archive", commit), check=True)


def declare_entry_points(tree: Path) -> None:
    """Let a tree's own entry points hide the installed ones, because the module of the pytest plugin differs between releases."""
    project = tomllib.loads((tree / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    lines = []
    for group, entries in project["entry-points"].items():
        lines += [f"[{group}]", *(f"{name} = {target}" for name, target in entries.items())]
    folder = tree / "killpoint-0.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text("Metadata-Version: 2.1\nName: killpoint\nVersion: 0\n", encoding="utf-8")
    (folder / "entry_points.txt").write_text("\n".join(lines), encoding="utf-8")


def replace_source(tree: Path) -> str:
    """Replace the source in a tree with the checkout's source, and return its hash."""
    for name in SOURCE:
        shutil.rmtree(tree / name, ignore_errors=True)
    digest = hashlib.sha256()
    listed = run_git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *SOURCE, *HARNESS)
    for name in sorted(listed.decode().split("\0")[:-1]):
        if not (ROOT / name).exists():  # deleted, but not yet committed
            continue
        copy = tree / name
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(ROOT / name, copy, follow_symlinks=False)
        if copy.is_file():
            digest.update(name.encode() + copy.read_bytes())
    return digest.hexdigest()


def describe_environment() -> str:
    """Return the versions and variables that can change an outcome."""
    packages = sorted(f"{each.name} {each.version}" for each in metadata.distributions())
    variables = sorted(name for name in os.environ if name.startswith(("KILLPOINT_", "NIGHTLY")))
    return repr((sys.version, packages, variables))


def run_module(tree: Path, module: str, options: list[str], results: Path) -> dict[str, str]:
    """Run tests of one module with the tree's source, unless `results` has their outcomes.  Return the outcome of each test.

    An error outside any test is the outcome of the module's own name.
    """
    report = results / tree.name / Path(module).with_suffix(".xml")
    if not report.exists():
        report.parent.mkdir(parents=True, exist_ok=True)
        draft = report.with_suffix(".draft")
        draft.unlink(missing_ok=True)
        environment = os.environ | {"PYTHONPATH": str(tree), "PYTEST_ADDOPTS": ""}
        command = [sys.executable, "-m", "pytest", module, "--continue-on-collection-errors", f"--junitxml={draft}", *options]
        with report.with_suffix(".log").open("wb") as log:
            done = subprocess.run(command, cwd=tree, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=False)
        if done.returncode not in (0, 1, 5) or not draft.exists():
            return {module: f"{CRASHED} {done.returncode}"}
        draft.replace(report)
    return read_outcomes(report, module)


def read_outcomes(report: Path, module: str) -> dict[str, str]:
    """Read the outcome of each test from a JUnit file."""
    outcomes: dict[str, str] = {}
    for case in ET.parse(report).iter("testcase"):
        name = module
        if case.get("classname"):
            classes = case.attrib["classname"].split(".")[len(Path(module).parts) :]
            name = "::".join([module, *classes, case.attrib["name"]])
        outcomes.setdefault(name, PASSED)
        for child in case:
            message = child.get("message", "").partition("\n")[0][:150]
            if child.tag in ("failure", "error"):
                outcomes[name] = f"failed: {message}"
            elif child.tag == "skipped" and child.get("type") != "pytest.xfail":
                outcomes[name] = f"skipped: {message}"
    return outcomes


def compare_module(scratch: Path, module: str, markers: str, results: Path) -> tuple[dict[str, str], dict[str, str]]:
    """Return the outcomes with the checkout, and those with the commit's own source for the tests that did not pass."""
    now = run_module(scratch / "checkout", module, ["-m", markers], results)
    suspects = [name for name, outcome in now.items() if outcome != PASSED]
    if not suspects:
        return now, {}
    if module in suspects:
        before = run_module(scratch / "release", module, ["-m", markers], results)
        if before.get(module, "").startswith(CRASHED):  # no test has an outcome, so the checkout's crash must not be excused
            return now, {}
        return dict.fromkeys(before, now[module]), before
    functions = sorted({name.partition("[")[0].rpartition("::")[2] for name in suspects})
    return now, run_module(scratch / "release", module, ["-m", markers, "-k", " or ".join(functions)], results)


def read_reasons(commit: str) -> dict[str, str]:
    """Return the stated reason for each test of a commit.  Raise ValueError for an incomplete entry."""
    reasons = {}
    for number, entry in enumerate(tomllib.loads((ROOT / REASONS).read_text(encoding="utf-8")).get("difference", []), 1):
        if entry.get("kind") not in KINDS:
            raise ValueError(f"{REASONS}, entry {number}: the kind must be one of {', '.join(KINDS)}; undo any other break")
        for field, kind in (("commits", list), ("tests", list), ("reason", str)):
            if not entry.get(field) or not isinstance(entry[field], kind):
                raise ValueError(f"{REASONS}, entry {number}: give `{field}` as a {kind.__name__} that is not empty")
        if commit.startswith(tuple(entry["commits"])):
            reasons |= dict.fromkeys(entry["tests"], f"{entry['kind']}: {entry['reason']}")
    return reasons


def print_differences(now: dict[str, str], before: dict[str, str], reasons: dict[str, str]) -> Counter[str]:
    """Print each test that did not pass, and count the tests by result."""
    counts: Counter[str] = Counter()
    for name, outcome in now.items():
        if outcome == PASSED:
            counts["same"] += 1
            continue
        reason = reasons.get(name) or reasons.get(name.partition("[")[0])
        if before.get(name, PASSED) != PASSED:
            result, detail = "not compared", f"with its own release, it {before[name]}"
        elif reason:
            result, detail = "explained", reason
        else:
            result, detail = "unexplained", outcome
        counts[result] += 1
        print(f"  {result}: {name}\n    {detail}", flush=True)
    return counts


def check_release(arguments: argparse.Namespace, scratch: Path) -> int:
    """Compare all selected modules, and return the exit code."""
    commit = run_git("rev-parse", "--verify", "--end-of-options", f"{arguments.commit}^{{commit}}").decode().strip()
    reasons = read_reasons(commit)
    extract_commit(commit, scratch / "release")
    declare_entry_points(scratch / "release")
    extract_commit(commit, scratch / "checkout")
    inputs = replace_source(scratch / "checkout") + describe_environment() + arguments.markers
    results = ROOT / "build/release-check" / f"{commit[:8]}-{hashlib.sha256(inputs.encode()).hexdigest()[:12]}"
    modules = list_modules(scratch / "release", arguments.paths)
    print(f"The logs are in {results}", flush=True)
    counts: Counter[str] = Counter()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        try:
            compared = pool.map(lambda module: compare_module(scratch, module, arguments.markers, results), modules)
            for number, module in enumerate(modules, 1):
                print(f"[{number}/{len(modules)}] {module}", flush=True)
                counts += print_differences(*next(compared), reasons)
        finally:
            pool.shutdown(cancel_futures=True)
    print(", ".join(f"{counts[result]} {result}" for result in ("same", "explained", "unexplained", "not compared")))
    if counts["unexplained"]:
        print(f"Undo each unexplained difference, or state its reason in {REASONS}.")
        return 1
    if not counts["same"] + counts["explained"]:
        raise ValueError("no test was compared: check the paths and -m, and install the extra `dev`")
    return 0


def main() -> int:
    """Run the command, and return its exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit", help="the earlier release")
    parser.add_argument("paths", nargs="*", help="the commit's test files or folders to run, instead of the default selection")
    parser.add_argument("-m", dest="markers", default="", help="a marker expression of pytest, such as 'not nightly'")
    parser.add_argument("--jobs", type=int, default=2, help="the number of modules that run at once (default: 2)")
    arguments = parser.parse_intermixed_args()
    try:
        with tempfile.TemporaryDirectory() as scratch:
            Path(scratch).chmod(0o755)  # under root, some servers run as another user
            return check_release(arguments, Path(scratch))
    except ValueError as error:
        print(error, file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("Interrupted. Repeat the command to resume.", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main())
