"""A register of labels that ignore their case.  `record_histories` wrote the files in `histories/`."""

from dataclasses import dataclass

from killpoint import Recorder
from killpoint.properties.readers import write_history


@dataclass(frozen=True)
class Label:
    text: str

    def __eq__(self, other):
        return isinstance(other, Label) and self.text.lower() == other.text.lower()

    def __hash__(self):
        return hash(self.text.lower())


def record_histories():
    for status, text in {"valid": "GOLD", "invalid": "silver"}.items():
        log = Recorder(keep_types=True)
        for label in (Label("silver"), Label("gold")):
            with log.call("c1", "write", label):
                pass
        with log.call("c2", "read") as attempt:
            attempt.result = Label(text)
        write_history(log.history(), f"histories/{status}.jsonl")
