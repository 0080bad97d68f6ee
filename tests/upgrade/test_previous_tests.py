"""Unit tests of the rules of `make previous-tests`."""

import subprocess
import unittest

from previous_tests import DIRECTORY, FAILED, LIST, Error, expected_failures, select, verdict

TESTS = {"auth::login", "auth::logout", "web::search"}
ALL_PASS = "\ntest result: ok. 3 passed; 0 failed; 0 ignored\n"
LOGIN_FAILS = """
failures:

---- auth::login stdout ----
assertion failed

failures:
    auth::login

test result: FAILED. 2 passed; 1 failed; 0 ignored
"""


class Verdict(unittest.TestCase):
    def test_only_an_unlisted_failure_is_a_break(self) -> None:
        self.assertEqual(verdict(TESTS, set(), ALL_PASS, 0), [])
        self.assertEqual(verdict(TESTS, {"auth::login"}, LOGIN_FAILS, FAILED), [])
        self.assertEqual(verdict(TESTS, set(), LOGIN_FAILS, FAILED), ["break: auth::login"])

    def test_a_listed_test_must_fail_if_it_is_selected(self) -> None:
        problems = verdict(TESTS, {"web::search", "gate::unselected"}, ALL_PASS, 0)
        self.assertEqual(problems, [f"web::search passes; remove it from {LIST}"])

    def test_a_summary_in_the_output_of_a_test_is_ignored(self) -> None:
        self.assertEqual(verdict(TESTS, set(), ALL_PASS + LOGIN_FAILS, FAILED), ["break: auth::login"])

    def test_the_list_does_not_excuse_an_incomplete_run(self) -> None:
        for output, status in [
            ("", 0),
            ("test auth::login ... FAILED\n", FAILED),
            (LOGIN_FAILS, -9),
            (LOGIN_FAILS.replace("2 passed", "1 passed"), FAILED),
            (ALL_PASS, FAILED),
        ]:
            with self.subTest(output=output, status=status):
                [problem] = verdict(TESTS, {"auth::login"}, output, status)
                self.assertIn("the harness exited", problem)


class Input(unittest.TestCase):
    def test_each_kind_of_reason_is_accepted(self) -> None:
        text = "# Comment\n\nauth::login corrected: was 500\nauth::logout wording: hint\nweb::search version: 1.0\n"
        self.assertEqual(expected_failures(text, TESTS), TESTS)
        self.assertEqual(expected_failures("web::search removed: the old page", TESTS), {"web::search"})

    def test_invalid_entries_are_refused(self) -> None:
        for text, message in [
            ("auth::login", ":1: malformed"),
            ("auth::login corrected: ", ":1: malformed"),
            ("auth::login removed:", ":1: malformed"),
            ("auth::login redesign: simpler", ":1: malformed"),
            ("auth::log wording: hint", ":1: the release runs no test"),
            ("auth::login wording: hint\n" * 2, ":2: auth::login is listed twice"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(Error, message):
                expected_failures(text, TESTS)

    def test_filters_select_by_substring(self) -> None:
        self.assertEqual(select(TESTS, []), TESTS)
        self.assertEqual(select(TESTS, ["login", "web::"]), {"auth::login", "web::search"})

    def test_every_filter_must_match(self) -> None:
        self.assertRaisesRegex(Error, "typo", select, TESTS, ["auth", "typo"])
        self.assertRaises(Error, select, set(), [])


class Spellings(unittest.TestCase):
    def translate(self, source: str) -> str:
        return subprocess.check_output(["sed", "-E", "-f", str(DIRECTORY / "spellings.sed")], input=source, text=True)

    def test_lines_and_lists_of_arguments_are_translated(self) -> None:
        for older, current in [
            ('"cluster raise-feature-level 7"', '"cluster raise-feature-level 8"'),
            ('["cluster", "raise-feature-level", "7"]', '["cluster", "raise-feature-level", "8"]'),
            ('variable("ROADSTEAD_FEATURE_LEVEL", "6")', 'variable("ROADSTEAD_FEATURE_LEVEL", "7")'),
            ('variable(LEVEL, "7")', 'variable(LEVEL, "8")'),
        ]:
            with self.subTest(older):
                self.assertEqual(self.translate(older), current)

    def test_other_uses_of_the_numbers_stay(self) -> None:
        source = 'expect_exit(7), push_image("6", 7), ["cluster", "raise-feature-level", "9"]'
        self.assertEqual(self.translate(source), source)
