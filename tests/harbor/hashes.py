"""The export of password hashes from Harbor's database, as `psql --csv` prints it."""

from __future__ import annotations

import csv
import hashlib
import io
import time

from state import Credential, State

# The hash function and the rounds of PBKDF2 for each value of harbor_user.password_version.
VERSIONS = {"sha1": ("sha1", 4096), "sha256": ("sha256", 4096), "pbkdf2_sha256": ("sha256", 600_000)}


def derive(secret: str, salt: str, version: str) -> str:
    function, rounds = VERSIONS[version]
    return hashlib.pbkdf2_hmac(function, secret.encode(), salt.encode(), rounds, 16).hex()


def export(state: State) -> str:
    """A robot's name lacks the prefix, such as `robot$`, because the database does not store it."""

    def row(kind: str, name: str, credential: Credential) -> tuple[str, ...]:
        salt = hashlib.sha256(f"{kind} {name}".encode()).hexdigest()[:32]
        return kind, name, credential.version, salt, derive(credential.secret, salt, credential.version)

    output = io.StringIO()
    writer = csv.writer(output, lineterminator="\n")
    writer.writerow(("kind", "name", "version", "salt", "hash"))
    writer.writerows(row("robot", name, it) for name, it in state.robots.items())
    writer.writerow(("time", int(time.time()), "", "", ""))
    writer.writerows(row("user", name, it) for name, it in state.users.items() if not it.row["deleted"])
    return output.getvalue()
