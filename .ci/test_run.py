"""Tests .ci/run with toy steps in a scratch repository."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

STEPS = """
quick_tier=(first lists)
default_tier=(first build use lint)
full_tier=("${default_tier[@]}" outside)
prerequisites=(first build)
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
        self.shell("mkdir .ci src && echo a >src/a && echo target >.gitignore")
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

    def started(self, output):
        return re.findall(r"^=== (\w+)$", output, re.MULTILINE)

    def test_tiers_run_their_steps_and_wait_for_the_lanes(self):
        self.assertIn("2 passed, 0 failed, 0 skipped", self.shell(".ci/run --quick"))
        self.assertIn("4 passed, 0 failed, 0 skipped", self.shell(".ci/run"))
        self.assertIn("4 passed, 0 failed, 1 skipped", self.shell(".ci/run --full"))

    def test_only_the_full_tier_uses_the_release_profile(self):
        self.define("export PROFILE=debug; step_use() { printenv PROFILE; }")
        self.assertIn("=== use\ndebug\n", self.shell(".ci/run"))
        self.assertIn("=== use\nrelease\n", self.shell(".ci/run --full"))

    def test_full_tier_repeats_only_the_steps_that_have_not_passed_for_this_tree(self):
        self.define("step_outside() { [ -e target/installed ]; }")
        self.assertIn("4 passed, 1 failed", self.shell(".ci/run --full", 1))
        output = self.shell("touch target/installed && .ci/run --full")
        self.assertEqual(self.started(output), ["first", "build", "outside"])
        self.assertIn("5 passed, 0 failed", output)
        self.assertEqual(len(self.started(self.shell(".ci/run"))), 4)
        for change in ("touch src/new", "echo b >src/a"):
            self.assertEqual(len(self.started(self.shell(f"{change} && .ci/run --full"))), 5)

    def test_full_tier_can_run_in_parts(self):
        self.assertEqual(self.started(self.shell(".ci/run --full use")), ["first", "build", "use"])
        for _ in range(2):
            started = self.started(self.shell(".ci/run --full"))
            self.assertNotIn("use", started)
            self.assertIn("outside", started, "a skipped step has not passed")

    def test_step_is_not_remembered_if_a_file_changed_while_it_ran(self):
        self.define("step_use() { echo b >src/a; }")
        self.shell(".ci/run --full use && git checkout src/a")
        self.assertIn("use", self.started(self.shell(".ci/run --full use")))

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

    def test_missing_tool_fails_in_ci_but_an_unsupported_machine_does_not(self):
        self.assertIn("1 passed, 1 failed, 0 skipped", self.shell("CI=true .ci/run first outside", 1))
        self.define("step_outside() { unsupported 'not Linux'; }")
        self.assertIn("1 passed, 0 failed, 1 skipped", self.shell("CI=true .ci/run first outside"))

    def test_filters_see_new_and_moved_files(self):
        self.assertIn("use: omitted", self.shell("CI_BASE=HEAD .ci/run"))
        self.assertIn("use passed", self.shell("touch src/new && CI_BASE=HEAD .ci/run"))
        self.assertIn("use passed", self.shell("rm src/new && git mv src/a a && CI_BASE=HEAD .ci/run"))

    def test_stale_filters_and_forgotten_steps_are_reported(self):
        self.define("paths[use]='src/ gone/'; step_forgotten() { :; }")
        output = self.shell(".ci/run lists", 1)
        self.assertIn("'gone/' matches no file", output)
        self.assertIn("no tier has the step 'forgotten'", output)
