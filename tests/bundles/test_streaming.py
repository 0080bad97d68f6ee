"""Kills, repetitions, memory and progress."""

import contextlib
import os
import pty
import signal
import subprocess

from case import BundleCase, slow, statuses
from cut import Cut
from peak import peak_bytes
from sites import Site
from stage import ENDED_WITHIN

# A kill loses the uploads in flight. An import sends four layers of this size at a time, but 64 smaller ones.
IMAGES, LAYER_BYTES = 24, 320 << 10
SMALL_BYTES, LARGE_BYTES = 12 << 20, 320 << 20
# What the downloads of one process may read ahead, and the variation between runs.
READ_AHEAD_BYTES, NOISE_BYTES = 128 << 20, 32 << 20
QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}


class Streaming(BundleCase):
    def kill(self, site: Site, sent_bytes: int, *arguments: str) -> None:
        """Kills a command once it has sent that much to the registry."""
        with contextlib.closing(Cut(site.port, sent_bytes, then=lambda: process.kill())) as cut:
            process = site.spawn("bundle", *arguments, f"--registry=https://{cut.address}", **QUIET)
            self.stack.callback(process.kill)
            self.assertEqual(process.wait(ENDED_WITHIN), -signal.SIGKILL)

    def test_killed_commands_continue_and_a_repeated_import_changes_nothing(self) -> None:
        images = {f"app:{n}": self.push(f"app:{n}", self.image(self.layer(LAYER_BYTES))) for n in range(IMAGES)}
        self.kill(self.sender, 20_000, "create", self.everything, "-o", "bundle")
        self.assertFalse((self.directory / "bundle").exists())
        total = self.create("bundle")["bytes"]
        self.assertEqual([path.name for path in self.directory.glob("bundle*")], ["bundle"])

        self.kill(self.receiver, total * 2 // 3, "import", "bundle")
        self.assert_received({f"app:{tag}": images[f"app:{tag}"] for tag in self.receiver.tags(self.app) or []})
        self.assertIn(self.load("bundle")["uploaded_bytes"], range(1, total * 3 // 4))
        self.assert_received(images)

        times = self.receiver.push_times(self.app)
        with self.writing_nothing():
            self.assertEqual(set(statuses(self.load("bundle")).values()), {"unchanged"})
        self.assertEqual(self.receiver.push_times(self.app), times)

    def on_a_terminal(self, site: Site, *arguments: str) -> tuple[int, str]:
        """Returns the peak memory of a command, and what it showed on standard error."""
        terminal, device = pty.openpty()
        self.stack.callback(os.close, terminal)
        process = site.spawn("bundle", *arguments, stdout=subprocess.DEVNULL, stderr=device)
        os.close(device)
        self.stack.callback(process.kill)
        peak, shown = peak_bytes(process), b""
        with contextlib.suppress(OSError):
            while more := os.read(terminal, 4096):
                shown += more
        self.assertEqual(process.returncode, 0, shown)
        return peak, shown.decode()

    @slow
    def test_a_large_blob_shows_progress_and_needs_bounded_memory(self) -> None:
        peaks = {}
        for name, size in (("small", SMALL_BYTES), ("large", LARGE_BYTES)):
            blob, diff_id = self.layout.big_layer(size, f"{self.project}/{name}")
            digest = self.push(f"app:{name}", self.layout.image_of([blob], [diff_id]))
            created = self.on_a_terminal(self.sender, "create", f"{self.app}:{name}", "--split=64MiB", "-o", name)
            imported = self.on_a_terminal(self.receiver, "import", name)
            peaks[name] = created[0], imported[0]
            self.assert_received({f"app:{name}": digest})
        for small, large, buffered in zip(*peaks.values(), (READ_AHEAD_BYTES, 0), strict=True):
            self.assertLess(large - small, buffered + NOISE_BYTES, peaks)
        for _, shown in (created, imported):
            self.assertRegex(shown, r"\d+(\.\d+)? ?(MiB|%)")
