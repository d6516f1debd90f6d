"""A workstation whose `status` has a planted bug of release 0.8.0.  The first argument names the bug."""

import json
import sys

from civictrust_workstation import Shell, main


class ForgivingStatus(Shell):
    ignored: tuple[str, ...]

    def run(self, words: list[str]) -> tuple[int, str, str]:
        code, output, errors = super().run(words)
        if words[0] == "status" and code == 1:
            problems = json.loads(output)["problems"]
            if all(any(part in problem for part in self.ignored) for problem in problems):
                code = 0
        return code, output, errors


class StatusWithoutChoices(ForgivingStatus):
    ignored = ("is missing from the members",)


class StatusWithoutSymptoms(ForgivingStatus):
    ignored = ("fails to write", "has finished no write", "has just had a disk error", "for a sync")


main(globals()[sys.argv[1]], sys.argv[2:])
