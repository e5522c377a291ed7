"""Draws queries from a grammar, and shrinks them."""

import dataclasses
import random
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from sql_grammar import COLUMNS, LITERALS, QUERIES, SCALAR_TYPES, Grammar

PLACEHOLDER = re.compile(r"<([A-Za-z_]+)(#\d)?(?:@([a-z]+))?>")
# What precedes each name of a column in an entry of `Grammar.columns`.
COLUMN_START = re.compile(r"^(?:\(|ARRAY\[)?|, ")
VALUE_TYPES = COLUMNS.keys() | LITERALS.keys() | {"inexact"}
SHRINK_ATTEMPTS_MAX = 80
DEPTHS = [0, 1, 1, 2]


@dataclasses.dataclass(frozen=True)
class Phrase:
    """A template with a phrase for each of its placeholders. `tables` are the qualifiers that its columns may have."""

    kind: str
    template: str
    parts: tuple[Phrase, ...] = ()
    tables: str = ""

    def sql(self, rewrites: Mapping[str, str] | None = None) -> str:
        """`rewrites` replaces templates by others, in which `$1` stands for the first placeholder's text."""
        texts = [self.parts[slot].sql(rewrites) for slot in slots(self.template)[1]]
        if rewrites and self.template in rewrites:
            return re.sub(r"\$(\d)", lambda found: texts[int(found[1]) - 1], rewrites[self.template])
        return PLACEHOLDER.sub(lambda _: texts.pop(0), self.template).strip()

    def walk(self) -> Iterator[Phrase]:
        yield self
        for part in self.parts:
            yield from part.walk()

    def transform(self, change: Callable[[Phrase], Phrase]) -> Phrase:
        """Applies `change` to each phrase, after its parts."""
        return change(dataclasses.replace(self, parts=tuple(part.transform(change) for part in self.parts)))

    def is_sorted(self) -> bool:
        return "ORDER BY" in re.sub(r"\(.*\)", "", self.template)


def slots(template: str) -> tuple[list[re.Match[str]], list[int]]:
    """Returns the placeholders that need a phrase of their own, and for each placeholder the index of its phrase."""
    distinct: dict[str | int, re.Match[str]] = {}
    indexes = []
    for found in PLACEHOLDER.finditer(template):
        identity = found[0] if found[2] else found.start()
        distinct.setdefault(identity, found)
        indexes.append(list(distinct).index(identity))
    return list(distinct.values()), indexes


class Generator:
    def __init__(self, grammar: Grammar, dice: random.Random) -> None:
        self.grammar, self.dice = grammar, dice

    def query(self) -> Phrase:
        return self.phrase(self.dice.choice([*QUERIES]), self.dice.choice(DEPTHS), "")

    def query_like(self, template: str) -> Phrase:
        return self.fill("projection", template, self.dice.choice(DEPTHS), "")

    def operations(self) -> list[Phrase]:
        """Returns a query for each operation of the grammar, with columns and literals as its operands."""
        found = [(kind, template) for kind in self.grammar.operations for template in self.grammar.operations_of(kind)]
        return [projection(self.fill(kind, template, 0, "")) for kind, template in found]

    def phrase(self, kind: str, depth: int, tables: str) -> Phrase:
        """`depth` limits how deeply operations nest."""
        grammar = self.grammar
        if kind in grammar.phrases:
            return self.fill(kind, self.dice.choice(grammar.phrases[kind]), depth, tables)
        kind, _, form = kind.partition("_")
        if not form and depth > 0 and kind in grammar.operations and self.dice.random() < 0.8:
            return self.fill(kind, self.dice.choice(grammar.operations_of(kind)), depth - 1, tables)
        if form == "literal" or kind not in grammar.columns or (not form and kind in grammar.literals and self.dice.random() < 0.25):
            return Phrase(f"{kind}_{form}" if form else kind, self.dice.choice(grammar.literals[kind]), tables=tables)
        qualifier = f"{self.dice.choice(tables)}." if tables else ""
        column = COLUMN_START.sub(lambda found: found[0] + qualifier, self.dice.choice(grammar.columns[kind]))
        return Phrase(f"{kind}_{form}" if form else kind, column, tables=tables)

    def fill(self, kind: str, template: str, depth: int, tables: str) -> Phrase:
        types = {"T": kind if template in self.grammar.generic else self.dice.choice(SCALAR_TYPES), "U": self.dice.choice(SCALAR_TYPES)}
        parts = [self.phrase(types.get(found[1][0], found[1][0]) + found[1][1:], depth, found[3] or tables) for found in slots(template)[0]]
        return Phrase(kind, template, tuple(parts), tables)


def projection(value: Phrase) -> Phrase:
    return Phrase("projection", f"SELECT id, <any> FROM t {value.tables[:1]}", (value,))


class FirstChoice(random.Random):
    """Makes a generator draw the simplest phrase."""

    def choice(self, options: Any) -> Any:
        return options[0]

    def random(self) -> float:
        return 0.99


def simpler(grammar: Grammar, phrase: Phrase) -> Iterator[Phrase]:
    """Yields the phrase with one of its parts, or itself, replaced by the simplest of that kind or by a phrase inside it."""
    if phrase.kind not in QUERIES:
        yield Generator(grammar, FirstChoice()).phrase(phrase.kind, 0, phrase.tables)
        yield from (inner for inner in phrase.walk() if inner.kind == phrase.kind)
    for index, part in enumerate(phrase.parts):
        for other in simpler(grammar, part):
            yield dataclasses.replace(phrase, parts=(*phrase.parts[:index], other, *phrase.parts[index + 1 :]))


def size(query: Phrase) -> tuple[int, int]:
    return sum(1 for _ in query.walk()), len(query.sql())


def shrink(grammar: Grammar, query: Phrase, still_fails: Callable[[Phrase], bool]) -> Phrase:
    """Returns the smallest failing query that it finds within a limited number of attempts."""
    tried: set[str] = set()
    while True:
        alone = [projection(phrase) for phrase in query.walk() if phrase.kind in VALUE_TYPES and phrase.parts]
        for candidate in sorted([*alone, *simpler(grammar, query)], key=size):
            if size(candidate) >= size(query) or len(tried) >= SHRINK_ATTEMPTS_MAX:
                return query
            if candidate.sql() not in tried:
                tried.add(candidate.sql())
                if still_fails(candidate):
                    query = candidate
                    break
        else:
            return query
