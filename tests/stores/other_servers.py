"""Starts OpenStack Swift and the emulators of Google Cloud Storage and Azure Blob Storage."""

import base64
import getpass
import hmac
import json
import urllib.parse

import programs
from server import Store


def gcs(store: Store) -> None:
    store.spawn(
        programs.built(programs.FAKE_GCS),
        *("-scheme", "http", "-host", "127.0.0.1", "-port", str(store.port), "-backend", "memory"),
        *("-public-host", f"127.0.0.1:{store.port}", "-external-url", store.endpoint, "-log-level", "error"),
    )
    # A service account key signs its own tokens, so nothing contacts Google.
    pem = store.run("openssl", "genpkey", "-algorithm", "RSA")
    key = {"type": "service_account", "client_email": "a@example.test", "private_key_id": "1", "private_key": pem}
    path = store.directory / "key.json"
    path.write_text(json.dumps(key, indent=2))
    store.secret_key = str(path)
    store.config = """gcs:
  endpoint: <endpoint>
  bucket: <bucket>
  keyfile: <secret_key>
  rootdirectory: /<root>"""
    store.wait_until(lambda: store.request("POST", "/storage/v1/b", {}, json.dumps({"name": store.bucket})))


def azure(store: Store) -> None:
    store.access_key = "test"
    store.spawn(
        programs.azurite(),
        *("--blobHost", "127.0.0.1", "--blobPort", str(store.port), "--location", "."),
        *("--disableTelemetry", "--skipApiVersionCheck", "--silent"),
        AZURITE_ACCOUNTS=f"test:{store.secret_key}",
    )
    # An account SAS, with its fields in the order that they are signed.
    fields = {"sp": "rwdlac", "ss": "b", "srt": "sco", "st": "", "se": "2099-01-01", "sip": "", "spr": ""}
    fields["sv"] = "2019-12-12"
    signed = "\n".join(["test", *fields.values(), ""]).encode()
    fields["sig"] = base64.b64encode(hmac.digest(base64.b64decode(store.secret_key), signed, "sha256")).decode()
    store.token = urllib.parse.urlencode({name: value for name, value in fields.items() if value})
    store.config = """azure:
  serviceurl: <endpoint>/test
  container: <bucket>
  accountname: <access_key>
  accountkey: <secret_key>
  rootdirectory: /<root>"""
    store.wait_until(lambda: store.request("PUT", f"/test/{store.bucket}?restype=container&{store.token}", {}))


def swift(store: Store) -> None:
    store.access_key = "test:tester"
    cache_port, *ports = store.spare_ports
    (store.directory / "node" / "d1").mkdir(parents=True)
    store.spawn(programs.system("memcached"), "-u", "nobody", "-l", "127.0.0.1", "-p", str(cache_port), "-U", "0")
    for kind, port in zip(("account", "container", "object"), ports, strict=False):
        builder = (programs.system("swift-ring-builder"), f"{kind}.builder")
        store.run(*builder, "create", "4", "1", "0")
        store.run(*builder, "add", f"r1z1-127.0.0.1:{port}/d1", "1")
        store.run(*builder, "rebalance")
        swift_server(store, kind, port, {})
    # tempauth rejects a valid token if its lookup times out, which by default takes at most two seconds.
    timeouts = "".join(f"\n{name}_timeout = 30" for name in ("connect", "pool", "io"))
    filters = {
        "memcache": f"memcache_servers = 127.0.0.1:{cache_port}{timeouts}",
        "tempurl": "",
        "tempauth": f"user_test_tester = {store.secret_key} .admin",
        "copy": "",
        # Far below the default of 1,000, so that blobs of some megabytes need nested manifests.
        "slo": "max_manifest_segments = 4",
        "dlo": "",
    }
    swift_server(store, "proxy", store.port, filters)
    store.config = """swift:
  authurl: <endpoint>/auth/v1.0
  container: <bucket>
  username: <access_key>
  password: <secret_key>
  secretkey: temp-url-key
  prefix: /<root>"""

    def create_container() -> object:
        login = {"X-Auth-User": store.access_key, "X-Auth-Key": store.secret_key}
        store.token = store.request("GET", "/auth/v1.0", login).headers["X-Auth-Token"]
        store.request("PUT", f"/v1/AUTH_test/{store.bucket}", {"X-Auth-Token": store.token})
        return store.request("PUT", f"/v1/AUTH_test/{store.bucket}/ready", {"X-Auth-Token": store.token}, "x")

    store.wait_until(create_container)


def swift_server(store: Store, kind: str, port: int, filters: dict[str, str]) -> None:
    sections = "".join(f"[filter:{name}]\nuse = egg:swift#{name}\n{lines}\n" for name, lines in filters.items())
    path = store.directory / f"{kind}.conf"
    path.write_text(f"""[DEFAULT]
bind_ip = 127.0.0.1
bind_port = {port}
workers = 0
user = {getpass.getuser()}
swift_dir = {store.directory}
devices = {store.directory}/node
mount_check = false
log_level = WARNING
conn_timeout = 10
container_update_timeout = 30
error_suppression_interval = 0
[pipeline:main]
pipeline = {" ".join(filters)} {kind}-server
[app:{kind}-server]
use = egg:swift#{kind}
account_autocreate = true
{sections}""")
    store.spawn(programs.system(f"swift-{kind}-server"), path, "-v")
