"""crane and a store on a private address: the error and the remedies in docs/guides/storage/redirects.md."""

import unittest

import s3_servers
import server
from crane import Crane
from harness import Node, add_hosts, code_blocks, directory, shared

IMAGE = "registry.example.com:5000/app:1"


class PrivateStore(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        hosts = {"registry.example.com": "10.0.0.4", "store.example.com": "10.0.0.5", "s3.example.com": "127.0.0.1"}
        add_hosts(cls.addClassCleanup, hosts)
        cls.store = shared.enter_context(server.running("garage", directory() / "garage", s3_servers.garage))
        cls.named = f"http://s3.example.com:{cls.store.port}"

    def push(self, **settings):
        """Starts a registry with these REGISTRY_STORAGE_* settings, and pushes an image."""
        store = self.store
        s3 = {
            "regionendpoint": store.endpoint, "forcepathstyle": True, "region": store.region, "bucket": store.bucket,
            "rootdirectory": f"/{self.id()}", "accesskey": store.access_key, "secretkey": store.secret_key,
        }
        node = Node("127.0.0.1:5000", storage={"s3": s3}, http={"addr": ":5000"})
        node.variables = {"NO_PROXY": "*", **{f"REGISTRY_STORAGE_{name}": value for name, value in settings.items()}}
        node.start(self.addCleanup)
        self.crane = Crane("--insecure")
        return self.crane.push(IMAGE, 1024)

    def test_private_address_is_refused_with_the_documented_error(self):
        self.push(S3_REDIRECTENDPOINT="http://10.0.0.5:9000")
        (error,) = code_blocks("storage/redirects.md", "## A store on a private IP address")
        self.assertIn(error.strip(), self.crane("export", IMAGE, "pulled.tar", fails=True))

    def test_loopback_endpoint_is_refused(self):
        self.push()
        self.assertIn('host "127.0.0.1" denied', self.crane("export", IMAGE, "pulled.tar", fails=True))

    def test_named_endpoint(self):
        self.assertEqual(self.push(S3_REGIONENDPOINT=self.named), self.crane.pull(IMAGE))

    def test_named_redirect_endpoint(self):
        self.assertEqual(self.push(S3_REDIRECTENDPOINT=self.named), self.crane.pull(IMAGE))

    def test_without_redirects(self):
        self.assertEqual(self.push(REDIRECT_DISABLE="true"), self.crane.pull(IMAGE))
