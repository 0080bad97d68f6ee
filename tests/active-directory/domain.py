"""A Samba domain controller. It needs the namespaces that `run` creates."""

import base64
import os

from kit.processes import Daemon, execute
from kit.waiting import wait_for

REALM = "corp.example.test"
HOST = f"dc1.{REALM}"
BASE = "DC=corp,DC=example,DC=test"
# The file `hosts` gives HOST both addresses.
UNUSED_ADDRESS = "127.0.0.2"
ADDRESS = "127.0.0.3"
PASSWORD = "Secret-pw-1"
PROVISIONED_WITHIN = 600


def dn(name):
    return f"CN={name},CN=Users,{BASE}"


class Domain:
    def __init__(self, directory, cleanup):
        self.ca = directory / "private/tls/ca.pem"
        self.certificate = directory / "private/tls/cert.pem"
        execute(
            *"samba-tool domain provision --domain=CORP --server-role=dc --host-name=dc1".split(),
            f"--targetdir={directory}",
            f"--realm={REALM}",
            f"--host-ip={ADDRESS}",
            f"--adminpass={PASSWORD}",
            f"--option=interfaces={ADDRESS}/8",
            "--option=bind interfaces only=yes",
            "--option=server services=ldap",
            timeout=PROVISIONED_WITHIN,
        )
        command = ["samba", "--foreground", "--debug-stdout", "--model=single", "-s", directory / "etc/smb.conf"]
        samba = Daemon(command, directory / "samba.log")
        cleanup(samba.end)

        def is_serving():
            if samba.poll() is not None:
                raise RuntimeError(f"Samba exited: {samba.log()}")
            return self.client("ldapsearch", "-b", BASE, "-s", "base")

        wait_for("Samba serves LDAP", is_serving)

    def client(self, *command, stdin=""):
        """Runs an OpenLDAP client as the administrator."""
        program, *arguments = command
        login = ["-x", "-H", f"ldaps://{HOST}", "-D", f"Administrator@{REALM}", "-w", PASSWORD]
        return execute(program, *login, *arguments, stdin=stdin, env={**os.environ, "LDAPTLS_CACERT": str(self.ca)})

    def add_user(self, name, principal=None, password=PASSWORD):
        encoded = base64.b64encode(f'"{password}"'.encode("utf-16-le")).decode()
        lines = [
            f"dn: {dn(name)}",
            "objectClass: user",
            f"sAMAccountName: {name}",
            f"userPrincipalName: {principal or f'{name}@{REALM}'}",
            f"unicodePwd:: {encoded}",
            "userAccountControl: 512",
        ]
        self.client("ldapadd", stdin="\n".join(lines) + "\n")

    def set(self, name, attribute, value):
        self.client("ldapmodify", stdin=f"dn: {dn(name)}\nchangetype: modify\nreplace: {attribute}\n{attribute}: {value}\n")
