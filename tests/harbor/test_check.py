"""`roadstead import harbor --check`."""

import artifacts
from copying import PROBLEMS, CopyTest, names


class Check(CopyTest):
    def test_every_difference_fails_until_it_is_copied(self):
        self.add_shop()
        self.harbor.push("shop/web:moved")
        index = self.harbor.push("shop/web:signed", artifacts.index("signed"))
        expired = self.harbor.push("shop/web")
        self.assertEqual([it["kind"] for it in self.check(PROBLEMS)["problems"]], ["missing"] * 3)
        self.assertIsNone(self.node.tags("shop/web"))
        self.copy()
        verdict = "Compared 2 tags and 1 untagged image in 1 repository.\nEach has the same digest here, and is complete.\n"
        self.assertEqual(self.run_import("--check").stdout, verdict)

        self.harbor.push("shop/web:moved")
        self.harbor.push("shop/web:new")
        signature = self.harbor.attach("shop/web", index.children[1], artifacts.COSIGN_BUNDLE)
        self.assertEqual(self.node.ask("DELETE", f"/v2/shop/web/manifests/{expired.digest}")[0], 202)
        problems = self.check(PROBLEMS)["problems"]
        missing = [("missing", "shop/web:new"), ("missing", f"shop/web@{expired.digest}")]
        self.assertEqual(names(problems), [*missing, ("incomplete", "shop/web:signed"), ("different", "shop/web:moved")])
        self.assertEqual(problems[2]["detail"], f"manifest {signature.digest} is absent")
        self.copy()
        self.check()

    def test_lost_and_damaged_blobs_fail_and_the_next_copy_repairs_them(self):
        self.add_shop()
        lost = self.harbor.push("shop/web:lost", artifacts.index("lost")).children[1]
        short, flipped = (self.harbor.push(f"shop/web:{it}") for it in ("short", "flipped"))
        self.copy()
        files = [self.stored_file(it.blobs[it.layers[0]]) for it in (lost, short, flipped)]
        files[0].unlink()
        files[1].write_bytes(b"short")
        problems = self.check(PROBLEMS)["problems"]
        self.assertEqual(names(problems), [("incomplete", "shop/web:lost"), ("incomplete", "shop/web:short")])
        self.assertEqual(problems[0]["detail"], f"blob {lost.layers[0]} is damaged")

        files[2].write_bytes(files[2].read_bytes()[::-1])
        self.node.run("verify", "--hash", status=PROBLEMS)
        self.assertIn(("incomplete", "shop/web:flipped"), names(self.check(PROBLEMS)["problems"]))
        self.copy()
        self.check()
        self.require_same_content()

    def test_neither_gate_applies_and_nothing_counts_as_pulled(self):
        self.add_shop()
        image = self.harbor.push("shop/web:1")
        self.copy()
        self.harbor.projects["shop"].metadata["enable_content_trust_cosign"] = "true"
        self.apply({"kind": "Policy", "blocklist": [{"digest": image.digest, "repositories": ["**"]}]})
        self.assertEqual(self.node.get("/v2/shop/web/manifests/1")[0], 403)
        start, mark = len(self.harbor.requests), self.node.mark()
        self.check()
        self.assertEqual([it.path for it in self.harbor.requests[start:] if "/manifests/" in it.path], [])
        self.assertEqual(self.node.requests(mark), [])
        self.assertIsNone(self.tags("shop/web")["1"]["pulled_at_unix_ms"])

    def test_what_could_not_be_compared_is_not_complete(self):
        self.add_shop()
        self.harbor.push("shop/web:1")
        self.copy()
        self.harbor.add_project("later")
        self.harbor.push("later/app:1")
        self.harbor.faults.outage(pattern="/web/artifacts", status=403)
        self.assertEqual(names(self.check(PROBLEMS)["problems"]), [("no_project", "later"), ("failed", "shop/web")])
        self.harbor.faults.outage(pattern="/projects/shop/repositories[?]", status=403)
        self.assertIn("403", self.check(1)["error"])
