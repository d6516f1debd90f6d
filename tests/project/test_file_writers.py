"""Each module that writes a file either uses `write_unmasked`, or has its own place in the check for secrets."""

import pytest
from project_files import LAYERS, imports, modules

CHECKED = {
    "explore/campaign/failed_call.py": "refuses secrets",
    "explore/campaign/suspicions.py": "writes the content of an unfinished run, which refuses secrets",
    "explore/crashes/results.py": "masks",
    "explore/safeguards/progress.py": "masks, and refuses secrets",
    "explore/storage/doubt_files.py": "refuses secrets",
    "explore/storage/schedule_files.py": "strips secrets, and the report warns of the rest",
    "explore/storage/unfinished_runs.py": "refuses secrets",
    "explore/support/local_records.py": "has only paths and digests",
    "killpoint/cli/campaign.py": "masks",
    "killpoint/cli/drill.py": "masks, and warns",
    "killpoint/run/run.py": "warns",
    "killpoint/run/views.py": "masks",
    "killpoint/testing/scripts.py": "warns",
    "killpoint/visualize.py": "masks",
    "properties/_support/unmasked_files.py": "warns",
    "sim/codec.py": "leaves the warning to its callers",
    "sim/processes/edits.py": "has only source code",
}


@pytest.mark.smoke
def test_no_module_writes_a_file_without_a_check_for_secrets():
    folders = [folder for folder in (*LAYERS, "killpoint") if folder != "model"]  # the bundled systems store their own keys
    writers = {name for name, tree in modules(*folders).items() if any("atomic_write" in target for target in imports(name, tree))}
    assert writers == CHECKED.keys()
