"""A bucket of its own on the MinIO server that all seeds share."""

import os
import secrets
import urllib.parse
from pathlib import Path

import signed
from failure import require


class Bucket:
    def __init__(self):
        self.name = f"soak-{secrets.token_hex(6)}"
        self.region, self.access_key, self.secret_key, self.endpoint = (
            os.environ[f"ROADSTEAD_STORE_{name}"] for name in ("REGION", "ACCESS_KEY", "SECRET_KEY", "ENDPOINT")
        )
        self.port = urllib.parse.urlsplit(self.endpoint).port
        self.address = ("127.0.0.1", self.port)
        self.unreadable = {}
        self.request("PUT", "")

    def request(self, method, key, query="", body=b""):
        status, content = signed.ask(self, method, f"/{self.name}/{key}".rstrip("/"), query, body)
        require(status < 300, f"MinIO answered {method} {key} with {status}: {content[:200]}")
        return content

    def storage(self, root, endpoint=None):
        """The `storage` section for a directory of this bucket, for Roadstead or Distribution."""
        s3 = {
            "bucket": self.name,
            "region": self.region,
            "regionendpoint": endpoint or self.endpoint,
            "accesskey": self.access_key,
            "secretkey": self.secret_key,
            "forcepathstyle": True,
            "rootdirectory": f"/{root}",
        }
        return {"s3": s3}

    def rot(self, key):
        """Changes an object on MinIO's disk, so that every read fails its checksum."""
        self.unreadable[key] = self.request("GET", key)
        directory = Path(os.environ["ROADSTEAD_STORE_DIRECTORY"], "data", self.name, key)
        # A small object is at the end of its metadata file.
        with next(directory.glob("*/part.1"), directory / "xl.meta").open("r+b") as file:
            file.seek(-4, os.SEEK_END)
            file.write(secrets.token_bytes(4))

    def recover(self, key):
        """Ends the outage of the part of the store that has an object."""
        self.request("PUT", key, body=self.unreadable.pop(key))

    def copy(self, source, target):
        for key, content in self.contents(source).items():
            self.request("PUT", target + key.removeprefix(source), body=content)

    def contents(self, prefix):
        """The objects below a prefix, by key. An object that is unreadable, or is deleted meanwhile, is skipped."""
        found = {}
        for key in self.keys(prefix):
            status, content = signed.ask(self, "GET", f"/{self.name}/{key}")
            if status != 404 and key not in self.unreadable:
                require(status == 200, f"MinIO answered GET {key} with {status}")
                found[key] = content
        return found

    def keys(self, prefix):
        keys = []
        while True:
            after = f"&start-after={signed.quote(keys[-1])}" if keys else ""
            page = self.request("GET", "", f"list-type=2&prefix={signed.quote(prefix)}{after}").decode()
            if not (found := signed.KEY.findall(page)):
                return keys
            keys += found
