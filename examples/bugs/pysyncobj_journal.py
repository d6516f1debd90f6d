"""PySyncObj 0.3.17: a kill while the journal is created leaves an empty file, and the node cannot start again."""

from pysyncobj import SyncObj, SyncObjConf


def main():
    SyncObj("localhost:4321", [], SyncObjConf(journalFile="journal", autoTick=False)).destroy()


def check():
    main()
