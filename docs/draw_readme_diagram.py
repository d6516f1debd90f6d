"""Draw the README's picture: the space-time diagram of the failure in `examples/test_register_invariants.py`.

    python docs/draw_readme_diagram.py

It needs Chromium.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PICTURE = ROOT / "docs" / "space-time-diagram.png"
SCHEDULE = ROOT / "docs" / "schedules" / "TestRegisterInvariants.json"


def main() -> int:
    """Replay the README's schedule as a page, and take a screenshot."""
    browser = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if browser is None:
        sys.exit("Chromium is not on the PATH; install it and try again")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        subprocess.run(
            [sys.executable, "-m", "killpoint", "replay", str(SCHEDULE), "--html", str(folder / "run.html")], cwd=ROOT, check=False
        )
        # The sidebar repeats the verdict, so hide it as the key `s` does.
        with (folder / "run.html").open("a", encoding="utf-8") as page:
            page.write('<script>document.body.classList.add("bare")</script>')
        flags = ["--headless", "--disable-gpu", "--disable-background-networking", "--no-first-run", "--hide-scrollbars"]
        flags += ["--window-size=1000,760", "--virtual-time-budget=3000", f"--user-data-dir={folder / 'profile'}"]
        flags += ["--no-sandbox"] if os.geteuid() == 0 else []
        subprocess.run([browser, *flags, f"--screenshot={folder / 'shot.png'}", (folder / "run.html").as_uri()], check=True)
        shutil.copy(folder / "shot.png", PICTURE)
    return 0


if __name__ == "__main__":
    sys.exit(main())
