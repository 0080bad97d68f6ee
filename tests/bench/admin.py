"""The admin port of a measured node."""

from kit.ports import free_port
from servers import ran, roadstead


class Admin:
    def __init__(self) -> None:
        self.address = f"127.0.0.1:{free_port(range(7500, 7600))}"
        self.settings = f"cluster:\n  admin:\n    addr: {self.address}\n"

    def run(self, *arguments: object) -> str:
        return ran([roadstead(), *arguments, "--address", self.address])
