"""python-tuf 7.0.1: a power loss makes an updater trust a revoked key again, and a kill can leave it without `root.json`.

The repository signs releases with an online key, and replaces the key in a new root after each theft.  The thief runs a mirror that serves
the roots up to the theft, and forged releases.  The device asks the repository and the mirror in turn.
"""

import os
import time
from datetime import UTC, datetime
from functools import partial
from itertools import count
from pathlib import Path

from cryptography.hazmat.primitives.serialization import load_pem_private_key
from securesystemslib.signer import CryptoSigner
from tuf.api.exceptions import DownloadError, DownloadHTTPError, RepositoryError
from tuf.api.metadata import Metadata, MetaFile, Root, Snapshot, Targets, Timestamp
from tuf.ngclient import FetcherInterface, Updater

from killpoint import Scenario, faults
from killpoint.properties import RevocationEnforced

EXPIRES = datetime(2036, 1, 1, tzinfo=UTC)
CACHE = Path("metadata")


def sign(content, signer):
    metadata = Metadata(content)
    metadata.sign(signer)
    return metadata.to_bytes()


def make_root(version, offline, online):
    root = Root(version, expires=EXPIRES, consistent_snapshot=False)
    root.add_key(offline.public_key, "root")
    for role in ("timestamp", "snapshot", "targets"):
        root.add_key(online.public_key, role)
    return {f"{version}.root.json": sign(root, offline)}


def name_key(keyid):
    return keyid[:8]


def make_release(host, signer):
    """Sign a release.  Its version is the time, so the repository's releases and the thief's supersede each other."""
    version = time.time_ns() // 1000
    host.observe(signed=(name_key(signer.public_key.keyid), version))
    return {
        "targets.json": sign(Targets(version, expires=EXPIRES), signer),
        "snapshot.json": sign(Snapshot(version, expires=EXPIRES, meta={"targets.json": MetaFile(version)}), signer),
        "timestamp.json": sign(Timestamp(version, expires=EXPIRES, snapshot_meta=MetaFile(version)), signer),
    }


def answer(host, message, files, signer):
    if message.body == "timestamp.json":
        files.update(make_release(host, signer))
    message.reply(files.get(message.body))


def repository(host):
    offline, online = CryptoSigner.generate_ed25519(), CryptoSigner.generate_ed25519()
    versions = count(1)
    files = make_root(next(versions), offline, online)
    while True:
        message = host.receive()
        if message.body == "leak":
            host.send("mirror", (online.private_bytes, tuple(files.items())))
        elif message.body == "rotate":
            online = CryptoSigner.generate_ed25519()
            files.update(make_root(next(versions), offline, online))
        else:
            answer(host, message, files, online)


def mirror(host):
    """Sign each release with the next of the stolen keys."""
    loot, seen = [], set()
    while True:
        message = host.receive()
        if isinstance(message.body, tuple):
            pem, files = message.body
            if pem not in seen:
                seen.add(pem)
                loot.insert(0, (dict(files), CryptoSigner(load_pem_private_key(pem, None))))
        elif not loot:
            message.reply(None)
        else:
            if message.body == "timestamp.json":
                loot.append(loot.pop(0))
            answer(host, message, *loot[-1])


class Fetcher(FetcherInterface):
    """Download with Killpoint's messages, and remember the key and version of the offered release."""

    def __init__(self, host, source):
        self.host, self.source, self.release = host, source, None

    def _fetch(self, url):
        name = url.rpartition("/")[2]
        data = self.host.request(self.source, name, timeout=0.5)
        if data is None:
            raise DownloadHTTPError(name, 404)
        if name == "timestamp.json":
            timestamp = Metadata.from_bytes(data)
            self.release = name_key(next(iter(timestamp.signatures))), timestamp.signed.version
        return iter([data])


def report_revocations(host):
    """Observe the online keys of all cached roots but the newest, once an update is over."""
    roots = [Metadata.from_bytes(path.read_bytes()).signed for path in (CACHE / "root_history").iterdir()]
    for root in sorted(roots, key=lambda root: root.version)[:-1]:
        host.observe(revoked=name_key(root.roles["timestamp"].keyids[0]))


def update(host, source, updater_class, bootstrap):
    fetcher = Fetcher(host, source)
    try:
        updater_class(str(CACHE), "https://updates.test/", fetcher=fetcher, bootstrap=bootstrap).refresh()
    except DownloadError:
        return
    except RepositoryError:
        if fetcher.release:
            host.observe(rejected=fetcher.release)
    else:
        host.observe(accepted=fetcher.release)
        report_revocations(host)


def run_device(host, updater_class, *, trusts_cache=False):
    first_root = host.request("repository", "1.root.json", timeout=60.0)  # stands for the copy that ships with the device
    if trusts_cache and not Path("installed").exists():
        updater_class(str(CACHE), "https://updates.test/", fetcher=Fetcher(host, "repository"), bootstrap=first_root)
        os.sync()
        Path("installed").touch()
        os.sync()
    while True:
        for source in ("mirror", "repository"):
            update(host, source, updater_class, None if trusts_cache else first_root)
            time.sleep(0.2)


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


class DurableUpdater(Updater):
    """The correction: sync each file before and after its rename, and replace the link atomically."""

    def _persist_file(self, filename, data):
        temporary = Path(self._dir, "new")
        temporary.write_bytes(data)
        sync(temporary)
        temporary.replace(filename)
        for folder in Path(filename).parents:
            sync(folder)

    def _update_root_symlink(self):
        sync(Path(self._dir, "root_history"))  # a kill may have come between the rename of a root and its sync
        temporary = Path(self._dir, "new-link")
        temporary.unlink(missing_ok=True)
        temporary.symlink_to(f"root_history/{self._trusted_set.root.version}.root.json")
        temporary.replace(Path(self._dir, "root.json"))
        sync(self._dir)


class PowerLosses(Scenario):
    """The device starts from the root that it shipped with, as python-tuf recommends."""

    hosts = {"device": partial(run_device, updater_class=Updater)}
    outsiders = {"repository": repository, "mirror": mirror}
    tolerates = 1
    run_for = 2.0
    calm = 5.0  # the mirror tries one stolen key every 0.4 s
    message_noise = []
    keys = ("online",)
    faults = faults.key_compromise() | faults.power_losses()
    properties = [RevocationEnforced(per_host=True)]

    def compromise(self, world, key):
        world.tell("repository", "leak")
        return ("mirror",)

    def notice(self, world, key):
        world.tell("repository", "rotate")


class Kills(PowerLosses):
    """The device starts from its cached `root.json`."""

    hosts = {"device": partial(run_device, updater_class=Updater, trusts_cache=True)}
    faults = faults.key_compromise() | faults.kills()


class Corrected(PowerLosses):
    """`DurableUpdater` survives both faults."""

    hosts = {"device": partial(run_device, updater_class=DurableUpdater, trusts_cache=True)}
    faults = faults.key_compromise() | faults.kills() | faults.power_losses()
