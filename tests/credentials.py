"""A test user, a certificate and the matching settings, for suites that run with authentication."""

import base64
import subprocess
from pathlib import Path

USER = "alice"
PASSWORD = "test-password"
HASH = "$2y$10$Bq0MwtZIZHk5xzpfNMt9XecaP2jffVSP9FFAvA4XDhUiXMrai2Ioy"

# Basic challenges, and Bearer challenges with the built-in token service.
MODES = ("htpasswd", "access")

RULES = f"""access:
  rules:
    - {{repositories: ["public/**"], actions: [pull], anonymous: true}}
    - {{repositories: ["**"], actions: [push, delete], users: [{USER}]}}
"""


def basic(user: str, password: str = PASSWORD) -> str:
    """Returns the value of an Authorization header."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


BASIC = basic(USER)


def auth_settings(directory: Path, mode: str) -> str:
    """Writes an htpasswd file and returns the top-level sections for one of MODES."""
    path = directory / "htpasswd"
    path.write_text(f"{USER}:{HASH}\n")
    return f"auth:\n  htpasswd:\n    realm: test\n    path: {path}\n" + (RULES if mode == "access" else "")


def certificate(directory: Path) -> Path:
    """The self-signed certificate that `tls_settings` writes."""
    return directory / "tls.crt"


def tls_settings(directory: Path) -> str:
    """Writes a certificate for 127.0.0.1 and returns the lines that continue the `http` section."""
    key = directory / "tls.key"
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate(directory)], check=True, capture_output=True)
    return f"  tls:\n    certificate: {certificate(directory)}\n    key: {key}\n"
