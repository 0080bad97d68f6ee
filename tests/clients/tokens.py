"""Signs JSON Web Tokens in place of a token server or a CI platform."""

import base64
import json
import subprocess
import time
from pathlib import Path


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments: object, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *map(str, arguments)], input=data, capture_output=True, check=True).stdout


class Signer:
    """An RSA key. `jwks` is the path of its public half."""

    def __init__(self, directory: Path) -> None:
        self._key, self.jwks = directory / "signer.key", directory / "signer.json"
        openssl("genrsa", "-out", self._key, 2048)
        modulus = bytes.fromhex(openssl("rsa", "-in", self._key, "-noout", "-modulus").decode().partition("=")[2])
        self.jwks.write_text(json.dumps({"keys": [{"kty": "RSA", "kid": "test", "n": encode(modulus), "e": "AQAB"}]}))

    def sign(self, **claims: object) -> str:
        parts = ({"alg": "RS256", "typ": "JWT", "kid": "test"}, {"exp": int(time.time()) + 600, **claims})
        signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{encode(openssl('dgst', '-sha256', '-sign', self._key, data=signed.encode()))}"
