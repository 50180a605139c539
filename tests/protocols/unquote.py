"""Prints the files below a directory that have a part of a secret: unquote.py DIRECTORY SECRET...

Unlike Tribunal's masking, it decodes whole files, with Python's library and in every order.
"""

import html
import re
import sys
from pathlib import Path
from urllib.parse import unquote, unquote_plus

PART = 8
DEPTH = 3


def unescape(text):
    def character(found):
        digits = found[1] or found[2] or found[3]
        return chr(int(digits, 16)) if digits else {"n": "\n"}.get(found[4], found[4])

    return re.sub(r"\\(?:u([0-9a-fA-F]{4})|u\{([0-9a-f]{1,5})\}|x([0-9a-f]{2})|(.))", character, text)


def bare(text):
    """Drops all that a shell, YAML or wrapping may have added."""
    return re.sub(r"""['"\\\s]+""", "", text)


def decodings(text):
    seen, new = {text}, {text}
    for _ in range(DEPTH):
        new = {undo(it) for it in new for undo in (unescape, unquote, unquote_plus, html.unescape)} - seen
        seen |= new
    return seen


root, *secrets = sys.argv[1:]
parts = {it[at : at + PART] for it in map(bare, secrets) for at in range(max(1, len(it) - PART + 1))}
for path in Path(root).rglob("*"):
    content = path.read_text("utf-8", "replace") if path.is_file() else ""
    texts = map(bare, decodings(f"{path.name}\n{content}"))
    leaks = (text[max(0, text.find(it) - 60) :][:160] for text in texts for it in parts if it in text)
    if leak := next(leaks, None):
        print(path, ascii(leak))
