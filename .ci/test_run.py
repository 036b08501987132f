"""Tests .ci/run with toy steps in a scratch repository."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

STEPS = """
quick_tier=(first lists)
default_tier=(first build use lint)
full_tier=("${default_tier[@]}" outside)
lanes=('+first build')
idle_lanes=('+build lint')
common_paths=.ci/
declare -A paths=([use]=src/)
step_first() { touch "$work/first"; }
step_lists() { [ -z "$(stale_lists | tee /dev/stderr)" ]; }
step_build() { cp "$work/first" "$work/built"; }
step_use() { [ -e "$work/built" ]; }
step_lint() { [ -e "$work/built" ] && [ "$(nice)" -eq 19 ]; }
step_outside() { skip 'not installed'; }
"""


class RunTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        self.shell("mkdir .ci src && echo a >src/a")
        shutil.copy(Path(__file__).with_name("run"), self.root / ".ci")
        self.define("")
        self.shell("git init -q && git add . && git -c user.name=a -c user.email=a@example.org commit -qm a")

    def define(self, more):
        (self.root / ".ci/steps.sh").write_text(STEPS + more)

    def shell(self, command, status=0):
        environment = {"PATH": os.environ["PATH"]}
        done = subprocess.run(
            command, shell=True, cwd=self.root, env=environment, capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def test_tiers_run_their_steps_and_wait_for_the_lanes(self):
        self.assertIn("2 passed, 0 failed, 0 skipped", self.shell(".ci/run --quick"))
        self.assertIn("4 passed, 0 failed, 0 skipped", self.shell(".ci/run"))
        self.assertIn("4 passed, 0 failed, 1 skipped", self.shell(".ci/run --full"))

    def test_only_the_full_tier_uses_the_release_profile(self):
        self.define("export PROFILE=debug; step_use() { printenv PROFILE; }")
        self.assertIn("=== use\ndebug\n", self.shell(".ci/run"))
        self.assertIn("=== use\nrelease\n", self.shell(".ci/run --full"))

    def test_step_stops_at_its_first_error_and_the_run_continues(self):
        self.define("step_first() { false | cat; true; }; step_build() { false; true; }; step_use() { :; }")
        self.assertIn("1 passed, 3 failed", self.shell(".ci/run", 1))

    def test_step_of_a_lane_that_exited_fails(self):
        self.define("renice() { exit; }; step_use() { :; }")
        self.assertIn("FAILED (no result)", self.shell(".ci/run", 1))

    def test_run_that_checks_nothing_does_not_pass(self):
        self.shell(".ci/run outside", 77)
        self.shell(".ci/run misspelt", 2)
        self.shell("CI_BASE=misspelt .ci/run", 2)

    def test_filters_see_new_and_moved_files(self):
        self.assertIn("use: omitted", self.shell("CI_BASE=HEAD .ci/run"))
        self.assertIn("use passed", self.shell("touch src/new && CI_BASE=HEAD .ci/run"))
        self.assertIn("use passed", self.shell("rm src/new && git mv src/a a && CI_BASE=HEAD .ci/run"))

    def test_stale_filters_and_forgotten_steps_are_reported(self):
        self.define("paths[use]='src/ gone/'; step_forgotten() { :; }")
        output = self.shell(".ci/run lists", 1)
        self.assertIn("'gone/' matches no file", output)
        self.assertIn("no tier has the step 'forgotten'", output)
