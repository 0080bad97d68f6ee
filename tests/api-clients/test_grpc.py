"""Code that protoc generates from the .proto files."""

import shutil

import credentials
import gotools
from case import GO_MINIMUM, PROGRAMS, Case, examples

PLUGINS = (
    gotools.GoTool("google.golang.org/protobuf", "v1.36.12", "cmd/protoc-gen-go", GO_MINIMUM),
    gotools.GoTool("google.golang.org/grpc/cmd/protoc-gen-go-grpc", "v1.6.2", "", GO_MINIMUM),
)
GO_MOD = """module example
go 1.27
require google.golang.org/grpc v1.86.0
require google.golang.org/protobuf v1.36.12
"""


class Grpc(Case):
    def test_python_takes_a_backup_that_restores(self):
        digest = self.push_image("team/app:1")
        program, download, restore = examples("clients.md", "Take a backup from Python")
        self.shell(examples("clients.md", "Generate a gRPC client")[0])
        (self.directory / "backup.py").write_text(program)
        download = download.replace("registry.example.com:5056", self.remote_admin)
        trust = {"GRPC_DEFAULT_SSL_ROOTS_FILE_PATH": str(credentials.certificate(self.directory))}

        refused = self.shell(download, statuses=(1,), CREDENTIALS="alice:wrong", **trust)
        self.assertIn("UNAUTHENTICATED", refused.stderr)
        self.assertFalse((self.directory / "monday.backup").exists())
        self.shell(download, **trust)
        self.assertEqual((self.directory / "monday.backup").stat().st_mode & 0o777, 0o600)

        self.assertEqual(self.node.stop(), [])
        shutil.rmtree(self.directory / "metadata")
        self.shell(restore)
        self.node.start(self.addCleanup)
        self.assertEqual(self.node.check_whole("team/app", "1")[0], digest)

    def test_go_compiles_and_calls_a_node(self):
        self.provide_go()
        self.provide("protoc", "python3", "-m", "grpc_tools.protoc")
        for plugin in PLUGINS:
            self.provide(plugin.name, gotools.installed(plugin, print))
        (self.directory / "go.mod").write_text(GO_MOD)
        shutil.copy(PROGRAMS / "grpc_client.go", self.directory)
        self.shell(examples("clients.md", "Generate a gRPC client")[1])
        self.shell("go build roadstead/...")
        token = (self.directory / "metadata/admin.token").read_text().splitlines()[0]
        cluster_id = self.shell(f"go run . {self.node.admin}", TOKEN=token).stdout.strip()
        self.assertEqual(cluster_id, self.node.json("cluster", "status")["cluster_id"])
