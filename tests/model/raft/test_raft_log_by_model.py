"""A compacted log answers as a list of all its terms does."""

from itertools import product

from killpoint.model.raft.log import Entry, Log

TERMS = (0, 1, 1, 3, 4)


def test_compacted_entries_always_match_and_the_others_by_their_terms():
    for base in range(len(TERMS)):
        log = Log(Entry(term) for term in TERMS[1:])
        log.compact(base)
        for index, term in product(range(len(TERMS) + 1), range(5)):
            is_stored = base <= index < len(TERMS)
            assert log.term(index) == (TERMS[index] if is_stored else 0)
            assert log.matches(index, term) == ((base > 0 and index <= base) or (is_stored and TERMS[index] == term))
