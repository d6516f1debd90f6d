"""Bugs planted in the examples of the manual, for `work.py`.

The bundled systems declare roles, phases and many kill points.  A user's first program declares little, and the guide's examples stand for
it.  Their code is taken from the guide, corrected where it is wrong on purpose, and edited: each mutant is a file of its own, which the
generator explores without having seen the correct program.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from benchmarks import ROOT
from killpoint.explore.catalog import find_scenario
from killpoint.properties._support.atomic_write import write_atomically
from killpoint.sim.scenario import Scenario

DOCS = ROOT / "docs"
PAGES = ("tutorial/write-ahead-log.md", "how-to/write-checks.md")

type Edits = Mapping[str, str]
"""Replacements by the old text, which must occur exactly once in the program."""


class Mutant(NamedTuple):
    """One bug: the number of actions of its shortest known trigger, and the edits of the correct program that plant it."""

    minimal: int
    edits: Edits


class Example(NamedTuple):
    """A scenario of the guide: its class, its code blocks or example files, the edits that correct it, and its bugs by name."""

    scenario: str
    files: tuple[str, ...]
    corrections: Edits
    mutants: Mapping[str, Mutant]

    def source(self, mutant: str | None) -> str:
        """Return the program with this bug, or the correct program if `mutant` is None.

        Raises:
            ValueError: The guide has changed, and an edit no longer applies.
        """
        manual = "\n".join((DOCS / page).read_text(encoding="utf-8") for page in PAGES)
        blocks = dict(re.findall(r"^```python\n# (\S+)\n(.*?)^```$", manual, re.DOTALL | re.MULTILINE))
        text = "\n\n".join(blocks.get(name) or (DOCS.parent / name).read_text(encoding="utf-8") for name in self.files)
        for edits in (self.corrections, self.mutants[mutant].edits if mutant else {}):
            for old, new in edits.items():
                if text.count(old) != 1:
                    raise ValueError(f"{old!r} is not in {self.files[-1]} exactly once: adapt the edit to the manual")
                text = text.replace(old, new)
        return text

    def load(self, mutant: str | None, folder: Path) -> type[Scenario]:
        """Write the program into `folder`, where `killpoint replay` finds it too, and import its scenario."""
        path = folder / f"{Path(self.files[-1]).stem}_{mutant or 'correct'}.py".replace("-", "_")
        write_atomically(path, [self.source(mutant).encode()])
        return find_scenario(f"{path}:{self.scenario}")


_CUT = "await self.disk.truncate(PATH, good)"
_IS_NEW = "(key, value) not in log.entries"

STORE = Example(
    "Store",
    ("store.py",),
    {"nursery.start_soon(log.sync)  # the bug: not awaited": "await log.sync()"},
    {
        # A put, a power loss.
        "answer-before-sync": Mutant(2, {"await log.sync()": "nursery.start_soon(log.sync)"}),
        "name-not-synced": Mutant(2, {"await self.sync_name()": "pass"}),
        "sync-before-append": Mutant(2, {"await log.sync()": "pass", "await log.append(": "await log.sync(); await log.append("}),
        # A put, a kill before its sync, a get, a power loss.
        "recovery-not-synced": Mutant(4, {"await self.sync()": "pass"}),
        # A put, a power loss that tears it.
        "torn-line-not-expected": Mutant(2, {"except ValueError:": "except KeyError:"}),
        # The same, then a put behind the torn line, and a kill.
        "torn-tail-kept": Mutant(4, {_CUT: "pass"}),
        # A put, a kill, a kill during recovery.
        "log-rewritten-in-place": Mutant(3, {_CUT: "await self.disk.truncate(PATH, 0); await self.disk.append(PATH, content[:good])"}),
        # A put, a kill, a power loss.
        "copy-renamed-before-sync": Mutant(
            3,
            {
                _CUT: 'await self.disk.write("wal/new", content[:good]); await self.disk.truncate("wal/new", good)\n'
                '        await self.disk.rename("wal/new", PATH); await self.sync_name()'
            },
        ),
        # A put, a get while it is being synced, a power loss.
        "dirty-read": Mutant(
            3,
            {
                "await log.sync()": "nursery.start_soon(confirm, log, message); continue",
                "class Store(": 'async def confirm(log, message):\n    await log.sync()\n    message.reply("done")\n\n\nclass Store(',
                'message.reply("done")\n                case': "nursery.start_soon(confirm, log, message)\n                case",
            },
        ),
        # Duplicated messages, two puts, a get.
        "put-applied-twice": Mutant(4, {_IS_NEW: "True"}),
        "only-last-put-remembered": Mutant(4, {_IS_NEW: "(key, value) not in log.entries[-1:]"}),
        # The same, and a kill before the second copy arrives.
        "puts-forgotten-on-restart": Mutant(
            5, {"await log.recover()": "await log.recover(); old = len(log.entries)", _IS_NEW: f"{_IS_NEW}[old:]"}
        ),
    },
)

_UNSEEN = "if message.body not in answers:"
_REPLY = "message.reply(answers[message.body])"

JOBS = Example(
    "Jobs",
    ("grows.py", "fifo.py", "examples/own_checks/jobs.py"),
    {"from fifo import Queue\nfrom grows import Grows\n": "", ', Grows("served")]': "]"},
    {
        # A put, a pause, a take that is sent again.
        "take-not-remembered": Mutant(3, {_UNSEEN: 'if message.body not in answers or message.body[0] == "take":'}),
        # Duplicated messages, a take, a put before its second copy, a take.
        "empty-take-not-remembered": Mutant(4, {_UNSEEN: "if answers.get(message.body) is None:"}),
        # Late copies of messages; a take and a put of one client, a take after the first one's copy.
        "only-last-request-remembered": Mutant(
            4,
            {
                "jobs, answers = [], {}": "jobs, answers, last = [], {}, {}",
                _UNSEEN: "if last.get(message.sender) != message.body:\n            last[message.sender] = message.body",
            },
        ),
        # A put, a pause, a take and a put that are sent again in turns.
        "only-last-answer-kept": Mutant(4, {_REPLY: f"{_REPLY}; answers = {{message.body: answers[message.body]}}"}),
        # A pause, a put that times out, a take.
        "timeout-called-failure": Mutant(
            3, {"import Client,": "import Client, Failed,", "timeout=1.0)\n": 'timeout=1.0)\n        raise Failed("late")\n'}
        ),
    },
)

_SAVE = """\
def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def save(path, data):
    new = path.with_suffix(".new")
    new.write_text(json.dumps(data))
    sync(new)
    new.replace(path)
    sync(path.parent)  # the new name


async def serve("""

_LOAD = "data = json.loads(path.read_text()) if path.exists() else {}"
_SYNC_AT_START = "if data:\n        sync(path.parent)"

SERVICE = Example(
    "Store",
    ("examples/trio_store.py",),
    {
        "import json\n": "import json\nimport os\n",
        "path.write_text(json.dumps(data))": "save(path, data)  # before the answer",
        "async def serve(": _SAVE,
        _LOAD: f"{_LOAD}\n    {_SYNC_AT_START}",
        "faults.kills()": "faults.kills() | faults.power_losses()",
    },
    {
        # A put, a kill in the middle of it.
        "written-in-place": Mutant(2, {'path.with_suffix(".new")': "path", "new.replace(path)": "pass"}),
        "leftover-trusted": Mutant(2, {_LOAD: f'if (new := path.with_suffix(".new")).exists():\n        new.replace(path)\n    {_LOAD}'}),
        # A put, a power loss.
        "renamed-before-sync": Mutant(2, {"sync(new)": "pass"}),
        # The same, and a get.
        "rename-not-synced": Mutant(3, {"sync(path.parent)  # the new name": "pass"}),
        # Two puts, a kill in the second, a get.
        "removed-before-rename": Mutant(4, {"new.replace(path)": "path.unlink(missing_ok=True); new.replace(path)"}),
        # A put, a kill before its name is synced, a get, a power loss, a get.
        "start-not-synced": Mutant(5, {_SYNC_AT_START: "pass"}),
    },
)

EXAMPLES = {"guide-store": STORE, "guide-jobs": JOBS, "guide-service": SERVICE}
"""The examples by their names in the track record."""
