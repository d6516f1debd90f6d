"""A survey of a cut or damaged segment agrees with a list of the frames that were written."""

from random import Random

import pytest

from killpoint.model.wal.segment import FIRST_FRAME, FRAME_SIZE, Ending, closing_mark, encode_frames, read_stretch, survey

FIRST, SEED = 5, 77


def write_frames(random):
    """Return a segment without its ending, its records by number, and the offset and the next number at each boundary of frames."""
    data, records, boundaries = bytes(FIRST_FRAME), {}, [(FIRST_FRAME, FIRST)]
    for _ in range(4):
        number = FIRST + len(records)
        batch = [random.randbytes(random.choice([0, 1, 5])) for _ in range(random.randint(1, 3))]
        data += encode_frames(batch, number, number, len(data), SEED)[:-FRAME_SIZE]
        records.update(enumerate(batch, number))
        boundaries.append((len(data), number + len(batch)))
    return data, records, boundaries


def read_records(data, found):
    return dict(pair for stretch in found.stretches for pair in read_stretch(data, stretch, SEED))


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("ending", [Ending.OPEN, Ending.CLOSED])
def test_a_cut_keeps_the_whole_frames(seed, ending):
    data, records, boundaries = write_frames(Random(seed))
    data += bytes(FRAME_SIZE) if ending is Ending.OPEN else closing_mark(FIRST + len(records), len(data), SEED)
    for size in range(FIRST_FRAME, len(data) + 1):
        found = survey(data[:size], FIRST, SEED)
        end, stop = max(boundary for boundary in boundaries if boundary[0] <= size)
        assert (found.end, found.stop, found.next, found.ghosts) == (end, stop, stop, ())
        assert found.ending is (ending if size == len(data) else Ending.TORN)
        assert read_records(data, found) == {number: record for number, record in records.items() if number < stop}


@pytest.mark.parametrize("seed", range(3))
def test_damage_to_a_closed_segment_loses_only_its_frame_and_no_number(seed):
    data, records, boundaries = write_frames(Random(seed))
    closed = data + closing_mark(FIRST + len(records), len(data), SEED)
    for place in range(FIRST_FRAME, len(data)):
        damaged = closed[:place] + bytes([closed[place] ^ 1]) + closed[place + 1 :]
        first = max(number for offset, number in boundaries if offset <= place)
        stop = min(number for offset, number in boundaries if offset > place)
        found = survey(damaged, FIRST, SEED)
        assert read_records(damaged, found) == {number: record for number, record in records.items() if not first <= number < stop}
        assert found.next == FIRST + len(records)
