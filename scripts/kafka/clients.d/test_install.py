"""Tests that scripts/kafka/clients fails when it has nothing to check."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).parent.with_name("clients")


class InstallTest(unittest.TestCase):
    def error(self, *clients, working=None):
        """Runs the script with stand-ins for the toolchains, of which only `working` succeeds."""
        with tempfile.TemporaryDirectory() as directory:
            for name in ("python3", "mvn", "javac", "npm", "go"):
                tool = Path(directory, name)
                tool.write_text(f"#!/bin/sh\ncase $* in *--version) echo 99; exit ;; esac\nexit {int(name != working)}\n")
                tool.chmod(0o755)
            environment = {"PATH": f"{directory}:{os.environ['PATH']}", "CARGO_TARGET_DIR": directory, "NO_BUILD": "1"}
            done = subprocess.run([SCRIPT, *clients], env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 1)
        return done.stderr

    def test_no_client_installs(self):
        self.assertIn("no client can be installed", self.error())

    def test_a_named_client_does_not_install(self):
        self.assertIn("cannot install java", self.error("kafkajs", "java", working="npm"))

    def test_a_compile_error_is_not_a_missing_client(self):
        self.assertIn("java does not compile", self.error(working="mvn"))
