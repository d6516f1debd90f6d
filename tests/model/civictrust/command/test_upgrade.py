"""A running cluster of release 0.8.0 is upgraded one process at a time.  The release comes from the repository's history."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from clusters import RealCluster, until
from test_runbook import issue

pytestmark = pytest.mark.slow

RELEASE = "51fc6234607acd881cffcf1c89824982ede7e145"
PACKAGES = ("explore", "killpoint", "model", "properties", "real", "report", "sim")


class ReleasedCluster(RealCluster):
    """A cluster whose processes run the release until they are in `upgraded`."""

    def __init__(self, folder: Path, tree: Path) -> None:
        super().__init__(folder)
        self._tree = tree
        self.upgraded: set[str] = set()

    def run_released(self, *arguments: object) -> str:
        command = [sys.executable, "-m", "killpoint.model.civictrust.command", *map(str, arguments)]
        environment = {**os.environ, "PYTHONPATH": str(self._tree), "CIVICTRUST_CLUSTER": str(self.folder)}
        done = subprocess.run(command, cwd=self._tree, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done
        return done.stdout

    def _serve(self, name: str) -> int:
        if name in self.upgraded:
            return super()._serve(name)
        self.run_released("serve", name, "--detach")
        return 0

    def upgrade(self, name: str) -> None:
        assert "epoch" not in self.status()["processes"][name]
        assert self.run("stop", name).code == 0
        self.upgraded.add(name)
        self.start(name)
        self.until_well()
        assert self.status()["processes"][name]["epoch"] == 0

    def elect(self, wanted: set[str]) -> None:
        """Restart leaders until one of `wanted` leads."""

        def replace_leader() -> bool:
            leader = self.leader()
            if leader not in wanted:
                self.kill(leader)
                self.leader()
                self.start(leader)
            return leader in wanted

        until(replace_leader, f"one of {wanted} leads")


@pytest.fixture
def made(tmp_path):
    if shutil.which("git") is None:
        pytest.skip("needs git")
    archive = subprocess.run(["git", "archive", RELEASE, *PACKAGES], cwd=Path(__file__).parents[4], capture_output=True, check=False)
    if archive.returncode:
        pytest.skip("needs a git checkout with the history back to release 0.8.0")
    (tmp_path / "release").mkdir()
    subprocess.run(["tar", "-x", "-C", tmp_path / "release"], input=archive.stdout, check=True)
    released = ReleasedCluster(tmp_path / "cluster", tmp_path / "release")
    released.run_released("init", released.folder, "--port", 0)
    try:
        released.start()
        yield released
    finally:
        released.end()


@pytest.mark.real_time
@pytest.mark.smoke
def test_a_cluster_is_upgraded_one_process_at_a_time(made, tmp_path):
    issue(made, "first")
    made.run_released("verify", "first", "--save", tmp_path)
    made.run_released("checkpoint", tmp_path / "backup")
    for name in ("n1", "n2"):
        made.upgrade(name)
        issue(made, f"after-{name}")

    # An upgraded leader logs the new kinds of abort, and the released n3 must reach the same state from them.
    made.elect({"n1", "n2"})
    assert made.run("keys", "revoke", "court").code == 0
    assert made.run("issue", "--issuer", "court", "--subject", "subject of retried", "--request", "retried").code == 3
    assert made.run("keys", "register", "court").code == 0
    issue(made, "retried", "court")
    made.kill("n3")
    shutil.rmtree(made.folder / "n3" / "data")
    made.start("n3")
    made.until_well()
    assert made.status()["processes"][made.leader()]["choices"] == [["n3", True]]
    assert "on all of n1, n2, n3" in made.run("state-hash").output

    for name in ("n3", "log"):
        made.upgrade(name)
    made.run_released("verify", "first", "after-n1", "after-n2", "retried")

    # The release's checkpoint is restored, and a node that still runs the release is refused.
    for name in ("n1", "n2", "n3"):
        made.kill(name)
    (made.folder / "n3").rename(tmp_path / "away")
    for name in ("n1", "n2"):
        shutil.rmtree(made.folder / name / "data")
    assert made.run("restore", tmp_path / "backup").code == 0
    (tmp_path / "away").rename(made.folder / "n3")
    made.upgraded.remove("n3")
    made.start()
    issue(made, "restored")
    until(lambda: "n3 runs an earlier release, which a restored cluster refuses" in made.run("status").output, "status names n3")
    assert [row["request"] for row in made.run("documents", "--json").json["documents"]] == ["first", "restored"]
    assert made.run("verify", "--bundle", tmp_path / "first.bundle").code == 0
