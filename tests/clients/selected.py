"""Prints the name of each test that `python3 -m unittest` would run with the same arguments."""

import unittest
from collections.abc import Iterator


def names(test: unittest.TestSuite | unittest.TestCase) -> Iterator[str]:
    if isinstance(test, unittest.TestCase):
        yield test.id()
    else:
        for part in test:
            yield from names(part)


class Listing(unittest.TestProgram):
    def runTests(self) -> None:
        print(*names(self.test), sep="\n")


if __name__ == "__main__":
    Listing(module=None)
