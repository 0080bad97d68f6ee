"""The example for ORAS's Python SDK in the guide for clients."""

import credentials
from case import Case, examples


class Oras(Case):
    def test_the_sdk_pushes_and_pulls(self):
        program = examples("clients.md", "ORAS")[1]
        program = program.replace("localhost:5000", self.node.address).replace("PASSWORD", credentials.PASSWORD)
        (self.directory / "example.py").write_text(program)
        (self.directory / "a.txt").write_text("content")
        self.shell("python3 example.py")
        self.assertEqual(self.node.tags("team/files"), ["1"])
        self.assertEqual((self.directory / "pulled/a.txt").read_text(), "content")
