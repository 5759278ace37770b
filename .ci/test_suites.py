"""Runs .ci/suites in a small repository whose suites only record that they ran."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from selection import PRODUCT, RECORD, read_passes, write_passes

ALWAYS = ["first", "second"]
EXTENDED = ["a", "b", "c"]


class Suites(unittest.TestCase):
    def setUp(self):
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "--quiet", self.top], check=True)
        self.write(".gitignore", "target\n")
        settings = "budget_seconds = { readme = 1, gate = 1, extended = 100 }\n"
        for tier, name in zip(["readme", "gate", "extended", "extended", "extended"], ALWAYS + EXTENDED, strict=True):
            settings += f"[{tier}.{name}]\nrun = 'echo {name} >>target/ran; . target/{name}'\ninputs = ['{name}']\n"
            self.write(name)
            self.write(f"target/{name}")
        for path in PRODUCT:
            self.write(path)
        self.write(".ci/suites.toml", settings)
        for script in ["suites", "selection.py"]:
            shutil.copy(Path(__file__).with_name(script), self.top / ".ci")

    def write(self, name, text=""):
        (self.top / name).parent.mkdir(exist_ok=True)
        (self.top / name).write_text(text)

    def check(self, arguments, expected, status=0):
        self.write("target/ran")
        environment = os.environ | {"XDG_CACHE_HOME": str(self.top / "target"), "BANYAN_CI_CLONE": str(self.top)}
        done = subprocess.run([self.top / ".ci/suites", *arguments], env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(((self.top / "target/ran").read_text().split(), done.returncode), (expected, status), done.stderr)

    def move_to_fresh_machine(self, seconds):
        """Leaves only the record of a full run, in which `c` has waited longest."""
        self.check(["--full"], ALWAYS + EXTENDED)
        shutil.rmtree(self.top / "target/banyan-ci")
        passes = read_passes(self.top / RECORD)
        for age, latest in enumerate(passes.values()):
            latest.time = str(2000 - age)
            latest.seconds = seconds
        write_passes(self.top / RECORD, passes)

    def test_a_suite_is_due_when_its_inputs_or_its_marked_tests_change(self):
        self.move_to_fresh_machine(seconds=100)
        self.write("a", "changed")
        self.write("new.rs", '#[ignore = "extended: b"]')
        self.write("node", "changed")
        self.check([], [*ALWAYS, "a", "b"])

    def test_the_suites_that_have_waited_longest_fill_the_budget(self):
        self.move_to_fresh_machine(seconds=50)
        self.check([], [*ALWAYS, "c", "b"])

    def test_suites_that_exceed_the_budget_take_turns(self):
        self.move_to_fresh_machine(seconds=500)
        for name in reversed(EXTENDED):
            self.check([], [*ALWAYS, name])

    def test_a_suite_that_skipped_a_check_stays_due(self):
        self.write("target/a", "echo SKIPPED a_test")
        self.move_to_fresh_machine(seconds=500)
        self.check([], [*ALWAYS, "a"])

    def test_a_full_run_resumes_only_with_the_same_code(self):
        self.write("target/b", "false")
        self.check(["--full"], ALWAYS + EXTENDED, status=1)
        self.check(["--full"], ["b"], status=1)
        self.write("node", "changed")
        self.check(["--full"], ALWAYS + EXTENDED, status=1)
        self.assertFalse((self.top / RECORD).exists())
        self.write("target/b")
        self.check(["--full"], ["b"])
        self.check(["--full"], ALWAYS + EXTENDED)

    def test_a_missing_input_or_an_unknown_name_is_an_error(self):
        self.check(["gate", "d"], [], status=2)
        (self.top / "a").unlink()
        self.check([], [], status=1)


if __name__ == "__main__":
    unittest.main()
