"""Starts S3-compatible servers."""

import copy
import json
import secrets
import uuid

import programs
import signed
from server import Store

CONFIG = """s3:
  region: <region>
  regionendpoint: <endpoint>
  bucket: <bucket>
  accesskey: <access_key>
  secretkey: <secret_key>
  forcepathstyle: true
  rootdirectory: /<root>"""


def create_bucket(store: Store) -> None:
    store.config = CONFIG
    store.wait_until(lambda: signed.ask(store, "PUT", f"/{store.bucket}")[0] in (200, 409))
    store.wait_until(lambda: signed.ask(store, "PUT", f"/{store.bucket}/ready", body=b"x")[0] == 200)


def minio(store: Store) -> None:
    store.spawn(
        programs.prebuilt("minio"),
        *("server", "data", "--address", f"127.0.0.1:{store.port}"),
        MINIO_ROOT_USER=store.access_key,
        MINIO_ROOT_PASSWORD=store.secret_key,
        MINIO_DOMAIN="buckets.localhost",
        MINIO_UPDATE="off",
        MINIO_BROWSER="off",
        MINIO_CALLHOME_ENABLE="off",
    )
    create_bucket(store)


def seaweedfs(store: Store) -> None:
    # Tests do not run as the administrator, whose writes create missing buckets.
    admin = copy.copy(store)
    admin.access_key = "admin"
    identities = [
        {"name": key, "actions": actions, "credentials": [{"accessKey": key, "secretKey": store.secret_key}]}
        for key, actions in (("admin", ["Admin"]), (store.access_key, ["Read", "Write", "List"]))
    ]
    (store.directory / "s3.json").write_text(json.dumps({"identities": identities}))
    flags = [f"{part}.{port}" for part in ("s3", "master", "volume", "filer") for port in ("port", "port.grpc")]
    store.spawn(
        programs.prebuilt("weed"),
        *("server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"),
        *("-master.volumeSizeLimitMB=1024", "-volume.max=100", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"),
        *(f"-{flag}={port}" for flag, port in zip(flags, [store.port, *store.spare_ports], strict=False)),
    )
    create_bucket(admin)
    store.config = CONFIG


def garage(store: Store) -> None:
    # Block size and compression as docs/guides/storage.md recommends.
    (store.directory / "garage.toml").write_text(f"""
metadata_dir = "{store.directory}/metadata"
data_dir = "{store.directory}/data"
db_engine = "sqlite"
block_size = "10M"
compression_level = "none"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{store.spare_ports[0]}"
rpc_public_addr = "127.0.0.1:{store.spare_ports[0]}"
rpc_secret = "{secrets.token_hex(32)}"
[s3_api]
s3_region = "{store.region}"
api_bind_addr = "127.0.0.1:{store.port}"
""")
    cli = (programs.prebuilt("garage"), "-c", "garage.toml")
    store.spawn(*cli, "server")
    store.wait_until(lambda: store.run(*cli, "status"))
    node = store.run(*cli, "node", "id", "-q").partition("@")[0]
    store.run(*cli, "layout", "assign", "-z", "z1", "-c", "100G", node)
    store.run(*cli, "layout", "apply", "--version", "1")
    store.run(*cli, "key", "import", "--yes", "-n", "test", store.access_key, store.secret_key)
    store.run(*cli, "key", "allow", "--create-bucket", "test")
    create_bucket(store)


def rgw(store: Store) -> None:
    """Starts Ceph's gateway on a cluster of one monitor and one OSD."""
    cluster_id = str(uuid.uuid4())
    monitor = f"v2:127.0.0.1:{store.spare_ports[0]}"
    config = store.directory / "ceph.conf"
    # BlueStore uses a sparse file. The gateway frees deleted data late, so it would not fit in memory.
    config.write_text(f"""[global]
fsid = {cluster_id}
mon host = {monitor}
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = {store.directory}
crash dir = {store.directory}
admin socket =
log file = {store.log}
mon cluster log file = {store.log}
mon data = {store.directory}/mon
mon data avail crit = 1
osd data = {store.directory}/osd
osd objectstore = bluestore
osd memory target = 1G
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
[osd]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
[client.rgw]
rgw data = {store.directory}/rgw
rgw frontends = beast endpoint=127.0.0.1:{store.port}
rgw thread pool size = 32
""")

    def tool(name: str) -> tuple[str, ...]:
        return programs.system(name), "--conf", str(config)

    for name in ("mon", "osd", "rgw"):
        (store.directory / name).mkdir()
    store.run(*tool("monmaptool"), "--create", "--fsid", cluster_id, "--addv", "a", f"[{monitor}]", "monmap")
    store.run(*tool("ceph-mon"), "--id", "a", "--mkfs", "--monmap", "monmap")
    store.spawn(*tool("ceph-mon"), "--id", "a", "--foreground")
    store.run(*tool("ceph"), "osd", "create")
    store.run(*tool("ceph-osd"), "--id", "0", "--mkfs")
    store.spawn(*tool("ceph-osd"), "--id", "0", "--foreground")
    store.spawn(*tool("radosgw"), "--name", "client.rgw", "--foreground")
    store.wait_until(lambda: store.request("GET", "/", {}))
    store.run(
        *tool("radosgw-admin"),
        *("user", "create", "--uid=test", "--display-name=Test"),
        *(f"--access-key={store.access_key}", f"--secret-key={store.secret_key}"),
    )
    create_bucket(store)


def versitygw(store: Store) -> None:
    (store.directory / "data").mkdir()
    store.spawn(
        programs.built(programs.VERSITYGW),
        *("--port", f"127.0.0.1:{store.port}", "--region", store.region, "--quiet", "posix"),
        store.directory / "data",
        ROOT_ACCESS_KEY=store.access_key,
        ROOT_SECRET_KEY=store.secret_key,
    )
    # A directory under its root is a bucket.
    store.config = CONFIG
    (store.directory / "data" / store.bucket).mkdir()
    store.wait_until(lambda: signed.ask(store, "HEAD", f"/{store.bucket}")[0] == 200)
