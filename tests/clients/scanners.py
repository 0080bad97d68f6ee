"""Offline databases for Trivy and Grype with invented vulnerabilities, and the files of images that have them.

The database formats are internal to the scanners, so their versions are pinned in deploy/tools.txt.
"""

import contextlib
import io
import json
import sqlite3
import struct
import subprocess
import zipfile
from dataclasses import dataclass
from pathlib import Path

VULNERABILITY = "CVE-2099-0001"
PAGE_BYTES = 4096


@dataclass(frozen=True)
class Advisory:
    """Versions of a package before 1.1 are vulnerable."""

    package: str
    cves: tuple[str, ...] = (VULNERABILITY,)
    # The publisher's own ID, such as that of a GHSA.
    id: str = ""
    provider: str = "debian"
    severity: str = "high"
    # The RPM module that is affected, such as `nodejs:18`.
    module: str = ""


def debian(*packages: str, release: str = "12", source: str = "") -> dict[str, bytes]:
    entry = "Package: {}\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1.0-1\n"
    entry += f"Source: {source}\n\n" if source else "\n"
    return {
        "etc/os-release": f'ID=debian\nVERSION_ID="{release}"\n'.encode(),
        "etc/debian_version": f"{release}.0\n".encode(),
        "var/lib/dpkg/status": "".join(map(entry.format, packages)).encode(),
    }


def rpm(package: str, source: str) -> dict[str, bytes]:
    """Returns an RPM database with one header: a count, a length, an entry for each tag, and the values."""
    texts = {1000: package, 1001: "1.0", 1002: "1", 1011: "Amazon Linux", 1022: "x86_64", 1044: f"{source}-1.0-1.src.rpm"}
    entries = values = b""
    for tag, text in texts.items():
        entries += struct.pack(">4I", tag, 6, len(values), 1)
        values += text.encode() + b"\0"
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("create table Packages (hnum integer primary key, blob blob)")
        database.execute("insert into Packages values (1, ?)", (struct.pack(">2I", len(texts), len(values)) + entries + values,))
        database.commit()
        return {"var/lib/rpm/rpmdb.sqlite": database.serialize()}


AMAZON = {"etc/os-release": b'ID=amzn\nVERSION_ID="2"\n', "etc/system-release": b"Amazon Linux release 2 (Karoo)\n"}
RHEL = {"etc/os-release": b'ID=rhel\nVERSION_ID="8.10"\n'}
SUSE = {"etc/os-release": b'ID=sles\nVERSION_ID="15.6"\n'}


def jar(group: str, artifact: str) -> dict[str, bytes]:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("META-INF/MANIFEST.MF", "Manifest-Version: 1.0\n")
        properties = f"groupId={group}\nartifactId={artifact}\nversion=1.0.0\n"
        archive.writestr(f"META-INF/maven/{group}/{artifact}/pom.properties", properties)
    return {f"app/{artifact}-1.0.0.jar": content.getvalue()}


def system_npm(package: str) -> dict[str, bytes]:
    """A library that a Debian package has installed. Scanners leave it to Debian's advisories."""
    path = f"usr/share/nodejs/node_modules/{package}/package.json"
    return {
        **debian(f"node-{package}"),
        path: json.dumps({"name": package, "version": "1.0.0"}).encode(),
        f"var/lib/dpkg/info/node-{package}.list": f"/{path}\n".encode(),
        f"var/lib/dpkg/info/node-{package}.md5sums": f"{'0' * 32}  {path}\n".encode(),
    }


def amazon(package: str) -> dict[str, bytes]:
    """Lists the package in an RPM manifest, which is text and which Grype reads on any distribution."""
    fields = (package, "1.0-1", "0", "0", "Amazon", "(none)", "1", "x86_64", "0", f"{package}-1.0-1.src.rpm")
    return {
        "etc/os-release": b'ID=amzn\nVERSION_ID="2"\n',
        "var/lib/rpmmanifest/container-manifest-2": "\t".join(fields).encode() + b"\n",
    }


def alpine(package: str, files: list[str], source: str = "") -> dict[str, bytes]:
    listed = "".join(f"R:{name}\n" for name in files)
    origin = f"o:{source}\n" if source else ""
    return {
        "etc/os-release": b"ID=alpine\nVERSION_ID=3.22.0\n",
        "etc/alpine-release": b"3.22.0\n",
        "lib/apk/db/installed": f"P:{package}\nV:1.0-r1\nA:x86_64\n{origin}F:usr\n{listed}\n".encode(),
    }


def npm(package: str) -> dict[str, bytes]:
    return {f"app/node_modules/{package}/package.json": json.dumps({"name": package, "version": "1.0.0"}).encode()}


FILES = debian("demo")


def bolt_leaf(bucket: dict, page: int = 0) -> bytes:
    """A leaf page of a bbolt database. Nested dictionaries become inline buckets."""
    elements = data = b""
    for key, value in sorted(bucket.items()):
        is_bucket = isinstance(value, dict)
        stored = bytes(16) + bolt_leaf(value) if is_bucket else value.encode()
        offset = 16 * len(bucket) - len(elements) + len(data)
        elements += struct.pack("<4I", is_bucket, offset, len(key), len(stored))
        data += key.encode() + stored
    return struct.pack("<QHHI", page, 0x02, len(bucket), 0) + elements + data


def bolt_database(buckets: dict) -> bytes:
    """Two meta pages with FNV-1a checksums, an empty free list, and the root page."""
    meta = struct.pack("<4I5Q", 0xED0CDAED, 2, PAGE_BYTES, 0, 3, 0, 2, 4, 1)
    checksum = 0xCBF29CE484222325
    for byte in meta:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    pages = [struct.pack("<QHHI", page, 0x04, 0, 0) + meta + struct.pack("<Q", checksum) for page in (0, 1)]
    pages += [struct.pack("<QHHI", 2, 0x10, 0, 0), bolt_leaf(buckets, 3)]
    assert len(pages[-1]) <= PAGE_BYTES, "the advisories do not fit into one page"
    return b"".join(page.ljust(PAGE_BYTES, b"\0") for page in pages)


TRIVY_BUCKETS = {
    "debian": ("debian 12", {"FixedVersion": "1.1-1"}),
    "github": ("npm::GitHub Security Advisory npm", {"VulnerableVersions": ["<1.1.0"], "PatchedVersions": ["1.1.0"]}),
    "alpine": ("alpine 3.22", {"FixedVersion": "1.1-r1"}),
    "amazon": ("amazon linux 2", {"FixedVersion": "1.1-1"}),
    "ubuntu": ("ubuntu 16.04-ESM", {"FixedVersion": "1.1-1"}),
    "suse": ("SUSE Linux Enterprise 15.6", {"FixedVersion": "1.1-1"}),
    "go": ("go::GitHub Security Advisory Go", {"VulnerableVersions": ["<99.0.0"], "PatchedVersions": ["99.0.0"]}),
    "maven": ("maven::GitHub Security Advisory Maven", {"VulnerableVersions": ["<1.1.0"], "PatchedVersions": ["1.1.0"]}),
}


def trivy(built: str, advisories: tuple[Advisory, ...]) -> dict[str, bytes]:
    """Returns the files of a database."""
    metadata = {"Version": 2, "UpdatedAt": built, "NextUpdate": "2099-01-01T00:00:00Z"}
    buckets = {"vulnerability": {}}
    for advisory in advisories:
        bucket, versions = TRIVY_BUCKETS[advisory.provider]
        entry = {**versions, "VendorIDs": [advisory.id] if advisory.id else []}
        details = {"Title": "An invented vulnerability", "Severity": advisory.severity.upper()}
        names = advisory.cves
        if advisory.provider == "suse":
            # The record is the advisory, and only its links name the CVEs.
            entry, names = versions, (advisory.id,)
            details["References"] = [f"https://www.suse.com/security/cve/{cve}/" for cve in advisory.cves]
        for name in names:
            buckets.setdefault(bucket, {}).setdefault(advisory.package, {})[name] = json.dumps(entry)
            buckets["vulnerability"][name] = json.dumps(details)
    return {"metadata.json": json.dumps(metadata).encode(), "trivy.db": bolt_database(buckets)}


def trivy_java(built: str) -> dict[str, bytes]:
    """Returns the files of a Java database that knows no archive."""
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("create table artifacts (id integer primary key, group_id text, artifact_id text)")
        database.execute("create table indices (artifact_id integer, version text, sha1 blob, archive_type text)")
        metadata = {"Version": 1, "UpdatedAt": built, "NextUpdate": "2099-01-01T00:00:00Z"}
        return {"metadata.json": json.dumps(metadata).encode(), "trivy-java.db": database.serialize()}


GRYPE_METADATA = """
create table db_metadata (build_timestamp datetime not null, model integer not null,
  revision integer not null, addition integer not null);
insert into db_metadata values ('BUILT', 6, 1, 4);
"""
GRYPE_SYSTEMS = """
insert into providers (id) values ('debian'), ('amazon'), ('alpine'), ('github'), ('go'), ('maven'), ('ubuntu'), ('rhel');
insert into operating_systems (id, name, release_id, major_version, minor_version, channel, eol_date) values
  (1, 'debian', 'debian', '12', '', '', null),
  (2, 'amazonlinux', 'amzn', '2', '', '', null),
  (3, 'alpine', 'alpine', '3', '22', '', null),
  (4, 'debian', 'debian', '9', '', '', '2022-06-30 00:00:00+00:00'),
  (5, 'ubuntu', 'ubuntu', '16', '4', '', null),
  (6, 'redhat', 'rhel', '8', '', '', null);
"""
# The operating system, the package type, the version format and the fixed version of each provider.
GRYPE_PROVIDERS = {
    "debian": (1, "deb", "dpkg", "1.1-1"),
    "amazon": (2, "rpm", "rpm", "0:1.1-1"),
    "rhel": (6, "rpm", "rpm", "0:1.1-1"),
    "alpine": (3, "apk", "apk", "1.1-r1"),
    "ubuntu": (5, "deb", "dpkg", "1.1-1"),
    "github": (None, "npm", "semver", "1.1.0"),
    "go": (None, "go-module", "go", "99.0.0"),
    "maven": (None, "java-archive", "maven", "1.1.0"),
}


def add_to_grype(database: sqlite3.Connection, advisory: Advisory) -> None:
    """GitHub and Amazon have one record for an advisory. The others have one for each CVE."""

    def insert(table: str, **row) -> int:
        statement = f"insert into {table} ({', '.join(row)}) values ({', '.join('?' * len(row))})"
        return database.execute(statement, tuple(row.values())).lastrowid

    system, ecosystem, version_format, fixed = GRYPE_PROVIDERS[advisory.provider]
    fix = {"version": fixed, "state": "fixed"}
    if advisory.id and advisory.provider in ("github", "amazon"):
        records = {advisory.id: advisory.cves}
    else:
        records = dict.fromkeys(advisory.cves, ())
        if advisory.id:
            fix["detail"] = {"references": [{"id": advisory.id, "url": f"https://example.test/{advisory.id}"}]}
    ranges = [{"version": {"type": version_format, "constraint": f"< {fixed}"}, "fix": fix}]
    severities = [{"scheme": "CHMLN", "value": advisory.severity, "rank": 1}]
    known = database.execute("select id from packages where ecosystem = ? and name = ?", (ecosystem, advisory.package)).fetchone()
    package = known[0] if known else insert("packages", ecosystem=ecosystem, name=advisory.package)
    for name, cves in records.items():
        blob = insert("blobs", value=json.dumps({"id": name, "aliases": cves, "severities": severities}))
        row = {"name": name, "status": "active", "provider_id": advisory.provider, "blob_id": blob}
        record = insert("vulnerability_handles", **row)
        qualifiers = {"qualifiers": {"rpm_modularity": advisory.module}} if advisory.module else {}
        blob = insert("blobs", value=json.dumps({"cves": cves, "ranges": ranges, **qualifiers}))
        links = {"vulnerability_id": record, "operating_system_id": system, "package_id": package, "blob_id": blob}
        insert("affected_package_handles", **links)


def grype(directory: Path, program: Path, built: str, advisories: tuple[Advisory, ...]) -> dict[str, bytes]:
    """Like `trivy`. The database is assembled in `directory`."""
    directory.mkdir()
    switches = ("CHECK_FOR_APP_UPDATE", "DB_AUTO_UPDATE", "DB_VALIDATE_AGE", "DB_VALIDATE_BY_HASH_ON_START")
    variables = {"GRYPE_DB_CACHE_DIR": str(directory), **{f"GRYPE_{name}": "false" for name in switches}}
    seed, path = directory / "vulnerability.db", directory / "6" / "vulnerability.db"
    with contextlib.closing(sqlite3.connect(seed)) as database:
        database.executescript(GRYPE_METADATA.replace("BUILT", built))
    # The import creates the other tables.
    subprocess.run([program, "db", "import", "--quiet", seed], env={"HOME": str(directory), **variables}, check=True)
    with contextlib.closing(sqlite3.connect(path)) as database, database:
        database.executescript(GRYPE_SYSTEMS)
        for advisory in advisories:
            add_to_grype(database, advisory)
    return {path.name: path.read_bytes()}
