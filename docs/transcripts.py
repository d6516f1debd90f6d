"""Update the manual's transcripts of failed searches, by replaying the schedules in docs/schedules/ against the code of each page.

    python docs/transcripts.py [--check | --record] [PAGE_OR_NAME ...]

A transcript is its own template.  Each row becomes the most similar line of the output, and whatever `...` leaves out stays out.

To add a transcript, paste the rows that the page needs, add a table to docs/schedules/index.toml, and run this with `--record NAME`.
"""

import argparse
import difflib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
VERSIONS = ("killpoint", "behaviour", "python", "trio")
"""The keys of `made_by` that a committed schedule keeps."""

GAP = "..."
SEARCH_ROWS = ("Shrunk ", "Replay: ", "Look: ")
"""The beginnings of the rows that `killpoint replay` does not print.  Only `--record` updates these rows."""

_LEAST_SIMILARITY = 0.6
"""The cutoff of `difflib.get_close_matches`.  Below it, a line is not a new form of a row."""

_NAMED_BLOCKS = (
    r"```python\n(?P<source># (?P<name>\w+\.py)\n.*?)```",
    r"Save this as `(?P<name>\w+\.py)`:\n\n```python\n(?P<source>.*?)```",
)
_TOKEN = re.compile(r"\.\.\.|\d+\.\d+|\w+| +|.")
_ROWS = r"(?P<rows>(?s:.*?))(?=^\$ |^```$)"


class TranscriptError(Exception):
    """A transcript cannot be updated without its author."""


@dataclass(frozen=True)
class Transcript:
    """A table of index.toml.  The command runs beside the page's Python blocks that have a file name.

    Args:
        name: The name of the table and of its schedule.  If the page shows the saved file, this is its name without the digest.
        page: The path of the page.  Its `$ killpoint ask` commands are about this failure.
        command: The search.  Its rows follow the first `$ COMMAND`, or else are the page's first `text` block.
        files: Files of the repository that the command needs, under the same paths.
        folder: A folder of the repository, in a copy of which the command runs.
        modules: Optional modules that the code imports.  The test is skipped without them.
        old_packages: Packages to take from the folder in `KILLPOINT_OLD_PACKAGES`.
        fixes: The number of the page's fixes to apply first.  A fix is two `py` blocks, of which the second replaces the first.
        root: The repository.
    """

    name: str
    page: str
    command: str
    files: Sequence[str] = ()
    folder: str | None = None
    modules: Sequence[str] = ()
    old_packages: Sequence[str] = ()
    fixes: int = 0
    root: Path = ROOT

    @property
    def schedule(self) -> Path:
        """The committed schedule."""
        return self.root / "docs" / "schedules" / f"{self.name}.json"

    def read_page(self) -> str:
        """Return the text of the page."""
        return (self.root / self.page).read_text(encoding="utf-8")


def read_index(root: Path = ROOT) -> list[Transcript]:
    """Return all transcripts."""
    tables = tomllib.loads((root / "docs/schedules/index.toml").read_text(encoding="utf-8"))
    return [Transcript(name, root=root, **table) for name, table in tables.items()]


def rewrite_rows(shown: str, output: str, kept: tuple[str, ...] = ()) -> str:
    """Return the rows of `shown` as `output` has them.  Rows that start with one of `kept` stay as they are.

    Raises:
        TranscriptError: The output has no line that resembles one of the rows.
    """
    rows, lines = shown.splitlines(), output.splitlines()
    quoted = {index: row for index, row in enumerate(rows) if row != GAP and not row.startswith(kept)}
    places = _align(quoted, lines)
    result = []
    for index, row in enumerate(rows):
        if index not in quoted:
            result.append(row)
            continue
        if index not in places:
            raise TranscriptError(f"no line in its place resembles the row {row!r}.  Edit the page to fit this output:\n{output}")
        if index - 1 in places and places[index] > places[index - 1] + 1:
            is_marked = rows[index - 1].endswith(GAP) or row.startswith(GAP)
            if not is_marked:
                result.append(GAP)
        result.append(_elide_like(row, lines[places[index]]))
    return "".join(f"{row}\n" for row in result)


def _align(rows: dict[int, str], lines: list[str]) -> dict[int, int]:
    """Map row indexes to line indexes, in order and with the highest total similarity, as for a longest common subsequence."""
    best: list[tuple[float, dict[int, int]]] = [(0.0, {})] * (len(lines) + 1)
    for index, row in rows.items():
        before, best = best, [(0.0, {})]
        for place, line in enumerate(lines):
            choices = [best[place], before[place + 1]]
            elided = _elide_like(row, line)
            if _measure_similarity(_hide_numbers(row), _hide_numbers(elided)) >= _LEAST_SIMILARITY:
                total, places = before[place]
                choices.append((total + 1 + _measure_similarity(row, elided), places | {index: place}))
            best.append(max(choices, key=lambda choice: choice[0]))
    return best[-1][1]


def _measure_similarity(row: str, line: str) -> float:
    return difflib.SequenceMatcher(None, row.split(), line.split()).ratio()


def _hide_numbers(text: str) -> str:
    return re.sub(r"\d+", "0", text)


def _elide_like(row: str, line: str) -> str:
    """Return `line` without the parts that `row` leaves out."""
    if re.fullmatch(".*".join(map(re.escape, row.split(GAP))), line):
        return row
    if GAP not in row:
        return line
    # Compare without the numbers, so that a gap does not swallow a changed number beside it.
    old, shape = (_TOKEN.findall(_hide_numbers(text)) for text in (row, line))
    new = _TOKEN.findall(line)
    parts = []
    for _, old_start, old_end, start, end in difflib.SequenceMatcher(str.isspace, old, shape).get_opcodes():
        parts += [GAP] if GAP in old[old_start:old_end] else new[start:end]
    return "".join(parts)


def _write_code(transcript: Transcript, folder: Path) -> None:
    if transcript.folder is not None:
        shutil.copytree(transcript.root / transcript.folder, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*", "__pycache__"))
    for name in transcript.files:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(transcript.root / name, folder / name)
    page = transcript.read_page()
    snippets = re.findall(r"```py\n(.*?)```", page, re.DOTALL)
    for number in range(transcript.fixes):
        page = page.replace(snippets[2 * number], snippets[2 * number + 1])
    for pattern in _NAMED_BLOCKS:
        for block in re.finditer(pattern, page, re.DOTALL):
            (folder / block["name"]).write_text(block["source"], encoding="utf-8")
    for package in transcript.old_packages:
        if "KILLPOINT_OLD_PACKAGES" not in os.environ:
            raise TranscriptError(
                "set KILLPOINT_OLD_PACKAGES to the folder of `pip install --target DIR -r examples/bugs/requirements.txt`"
            )
        shutil.copytree(Path(os.environ["KILLPOINT_OLD_PACKAGES"], package), folder / "site-packages" / package)


def _run(command: str, folder: Path) -> subprocess.CompletedProcess[str]:
    # The limit for shrinking and explaining is a time, so the default would give a slow machine another report.
    environment = os.environ | {"KILLPOINT_SHRINKING": "600"}
    for name in ("COLUMNS", "FORCE_COLOR", "KILLPOINT_VERBOSE", "KILLPOINT_SHOW_SECRETS", "PYTEST_ADDOPTS"):
        environment.pop(name, None)
    if (folder / "site-packages").exists():
        environment["PYTHONPATH"] = str(folder / "site-packages")
    arguments = [sys.executable, "-m", *shlex.split(command)]
    return subprocess.run(arguments, cwd=folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def _write_atomically(path: Path, text: str) -> None:
    draft = path.with_name(f".{path.name}.new")
    draft.write_text(text, encoding="utf-8")
    draft.replace(path)


def _record(transcript: Transcript, folder: Path) -> str:
    """Run the search, store its shrunk schedule without the notes about this machine, and return the output."""
    done = _run(transcript.command, folder)
    saved = list(folder.glob(".killpoint/*.json"))
    if done.returncode != 1 or len(saved) != 1:
        raise TranscriptError(f"`{transcript.command}` must find and save one failure, but printed:\n{done.stdout}{done.stderr}")
    document = json.loads(saved[0].read_text(encoding="utf-8"))
    document["made_by"] = {key: document["made_by"][key] for key in VERSIONS}
    document.pop("code", None)
    fields = ",\n".join(f" {json.dumps(key)}: {json.dumps(value)}" for key, value in document.items())
    _write_atomically(transcript.schedule, f"{{\n{fields}\n}}\n")
    return done.stdout


def _replay(transcript: Transcript, folder: Path) -> str:
    """Replay the committed schedule from where the search would save it, and return the output."""
    remedy = f"`python docs/transcripts.py --record {transcript.name}`"
    if not transcript.schedule.exists():
        raise TranscriptError(f"its schedule is missing.  Run {remedy}")
    failure = json.loads(transcript.schedule.read_text(encoding="utf-8"))["failure"]
    saved = f".killpoint/{transcript.name}-{failure['digest'][:8]}.json"
    (folder / ".killpoint").mkdir()
    shutil.copy(transcript.schedule, folder / saved)
    if transcript.command.startswith("pytest"):
        done = _run(f"{transcript.command} --killpoint-replay={saved}", folder)
        is_same = "Replayed: " in done.stdout  # another failure has a remark before the colon
    else:
        verbose = "-v" if "-v" in transcript.command.split() else ""
        done = _run(f"killpoint replay {saved} {verbose}", folder)
        is_same = "Same failure" in done.stdout
    if done.returncode != 1 or not is_same:
        raise TranscriptError(
            f"{transcript.schedule.name} no longer fails {failure['property']}.  If the page's code or the simulator was meant to change, "
            f"run {remedy}.  The replay printed:\n{done.stdout}{done.stderr}"
        )
    return done.stdout


def _find_rows(text: str, command: str) -> re.Match[str]:
    if command in text:
        for opening in (f"$ {command}", "```text"):
            if found := re.search(rf"^{re.escape(opening)}\n{_ROWS}", text, re.MULTILINE):
                return found
    raise TranscriptError(f"the page has no transcript of `{command}`.  Correct docs/schedules/index.toml")


def _run_commands(transcript: Transcript, folder: Path, *, record: bool) -> Iterator[tuple[str, str]]:
    """Yield the search and each question about its failure, with their outputs."""
    _write_code(transcript, folder)
    produce = _record if record else _replay
    yield transcript.command, produce(transcript, folder)
    (saved,) = folder.glob(".killpoint/*.json")
    for command, question in re.findall(r"^\$ (killpoint ask \S+ (.*))$", transcript.read_page(), re.MULTILINE):
        done = _run(f"killpoint ask .killpoint/{saved.name} {question}", folder)
        yield command, done.stdout + done.stderr


def update(transcript: Transcript, *, check: bool = False, record: bool = False) -> str:
    """Rewrite a transcript and the answers to its questions, and return the changes as a diff.  With `check`, write nothing.

    Raises:
        TranscriptError: The schedule no longer has its failure, the output lacks a row, or `check` finds a change.
    """
    changes: list[str] = []
    with tempfile.TemporaryDirectory() as folder:
        for command, output in _run_commands(transcript, Path(folder), record=record):
            old = transcript.read_page()
            found = _find_rows(old, command)
            rows = rewrite_rows(found["rows"], output, () if record else SEARCH_ROWS)
            new = old[: found.start("rows")] + rows + old[found.end("rows") :]
            changes += difflib.unified_diff(old.splitlines(), new.splitlines(), transcript.page, transcript.page, n=0, lineterm="")
            if new != old and not check:
                _write_atomically(transcript.root / transcript.page, new)
    diff = "".join(f"{line}\n" for line in changes)
    if diff and check:
        raise TranscriptError(f"the page is outdated.  Run `python docs/transcripts.py {transcript.name}` for this change:\n{diff}")
    return diff


def main(arguments: Sequence[str] | None = None, root: Path = ROOT) -> int:
    """Update the chosen transcripts.  Return 1 if one cannot be updated, or is outdated under `--check`."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("chosen", nargs="*", metavar="PAGE_OR_NAME", help="a page or a table of index.toml (default: all)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="change nothing, and fail if a page is outdated")
    mode.add_argument("--record", action="store_true", help="run the printed search, and store its shrunk schedule")
    options = parser.parse_args(arguments)
    index = read_index(root)
    chosen = []
    for word in options.chosen:
        matches = [each for each in index if word == each.name or Path(word).resolve() == root / each.page]
        if not matches:
            parser.error(f"docs/schedules/index.toml has no page or name {word!r}; add a table for it")
        chosen += matches
    exit_code = 0
    for transcript in chosen or index:
        try:
            sys.stdout.write(update(transcript, check=options.check, record=options.record))
        except TranscriptError as error:
            sys.stderr.write(f"{transcript.page}, {transcript.name}: {error}\n")
            exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
