"""The distribution's Python and the one that Beehive ships with agree on what each regular expression matches."""

import pickle
import random
import subprocess
from re import _parser

from tests.support.hosts import python
from tests.support.tools.patterns import all_uses, example

TEXTS_PER_PATTERN = 500
PRINT_MATCHES = """
import pickle, re, sys
for source, flags, texts in pickle.load(sys.stdin.buffer):
    pattern = re.compile(source, flags)
    print([[match.regs for match in (pattern.fullmatch(text), *pattern.finditer(text)) if match] for text in texts])
"""


def generated_texts(pattern):
    """Return texts that nearly match: examples of which some pieces are dropped, repeated, cut or out of place."""
    generator = random.Random(0)
    parsed = _parser.parse(pattern.pattern, pattern.flags)
    texts = []
    for _ in range(TEXTS_PER_PATTERN):
        pieces = list(example(parsed, generator.choice))
        text = ""
        for piece in pieces:
            changes = ("", piece * 2, piece[:-1], piece + generator.choice(pieces), piece + generator.choice("\\(,\n"))
            text += generator.choice(changes) if generator.random() < 0.25 else piece
        texts.append(text.encode() if isinstance(pattern.pattern, bytes) else text)
    return texts


def test_both_pythons_find_the_same_matches():
    uses = all_uses()
    cases = pickle.dumps([(pattern.pattern, pattern.flags, generated_texts(pattern)) for _, pattern, _ in uses])
    of_distribution, of_beehive = (
        subprocess.check_output([program, "-I", "-c", PRINT_MATCHES], input=cases).splitlines()
        for program in ("/usr/bin/python3", python.interpreter())
    )
    compared = zip(uses, of_distribution, of_beehive, strict=True)
    assert [use[0] for use, first, second in compared if first != second] == []
