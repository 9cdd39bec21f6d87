"""Plants each violation that the verdict must find."""

import unittest

import report

GOOD = ["expected a one", "expected a two", "sent a", "a line of the client's log", "delivered a two", "delivered a one"]


def case(lines: list[str]) -> report.Case:
    return report.read(["a"], lines)["a"]


class Verdict(unittest.TestCase):
    def test_all_messages_in_any_order_pass(self) -> None:
        self.assertTrue(case(GOOD).is_decided())
        self.assertEqual(case(GOOD).violations(), [])

    def test_a_missing_message_is_awaited_and_fails(self) -> None:
        self.assertFalse(case(GOOD[:-1]).is_decided())
        self.assertIn("1 missing", case(GOOD[:-1]).violations()[0])

    def test_another_message_or_a_second_delivery_fails(self) -> None:
        for text in ("three", "one"):
            self.assertIn("1 unexpected", case([*GOOD, f"delivered a {text}"]).violations()[0])

    def test_an_error_of_the_client_fails(self) -> None:
        self.assertEqual(case([*GOOD, "failed a no route"]).violations(), ["no route"])

    def test_a_case_that_is_silent_empty_or_unfinished_fails(self) -> None:
        for lines in ([], ["sent a"], ["expected a one", "delivered a one"]):
            self.assertTrue(case(lines).violations())
