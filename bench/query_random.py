"""Random columns for the generated tables of the query workloads."""

import functools
import random
from typing import Any

import numpy
import numpy.typing
import polars

from month_rows import Integers, Random

Array = numpy.typing.NDArray[Any]

LATIN, CYRILLIC = ("bcdfhklmnprstvz", "aeiou"), ("бвгдзклмнпрстхч", "аеиоуя")
VOCABULARY_SIZE = 30_000


def skewed(dice: Random, count: int | Array, size: int) -> Integers:
    """Returns numbers below `count` that roughly follow Zipf's law."""
    ranks: Array = numpy.minimum((count + 1.0) ** dice.random(size) - 1, count - 1)
    return ranks.astype(numpy.int64)


def chance(dice: Random, share: float, size: int) -> Array:
    return dice.random(size) < share


def hashed(numbers: Array, salt: int = 0) -> Integers:
    """Returns a hash of 63 bits for each number."""
    hashes: numpy.typing.NDArray[numpy.uint64] = polars.Series(numbers.astype(numpy.int64)).hash(salt).to_numpy()
    return (hashes // 2).astype(numpy.int64)


def pick(values: list[str], positions: Array) -> polars.Series:
    return polars.Series(values).gather(positions)


def text(numbers: Array) -> polars.Series:
    return polars.Series(numbers).cast(polars.String)


def either(mask: Array, one: polars.Series | str, other: polars.Series | str | None = "") -> polars.Series:
    return polars.select(polars.when(polars.Series(mask)).then(polars.lit(one)).otherwise(polars.lit(other))).to_series()


def timestamps(microseconds: Array) -> polars.Series:
    return polars.Series(microseconds.astype(numpy.int64)).cast(polars.Datetime("us"))


def addresses(numbers: Array) -> polars.Series:
    """Returns an IPv4 address for each number."""
    bits = hashed(numbers)
    return text(bits & 127 | 32) + "." + text(bits >> 8 & 255) + "." + text(bits >> 16 & 255) + "." + text(bits >> 24 & 255)


@functools.cache
def vocabulary(alphabet: tuple[str, str] = LATIN) -> polars.Series:
    """Returns invented words of two to four syllables."""
    consonants, vowels = alphabet
    endings = ("", "", consonants[6], consonants[11])
    syllables = [consonant + vowel + ending for consonant in consonants for vowel in vowels for ending in endings]

    dice = random.Random(1)
    return polars.Series(["".join(dice.choices(syllables, k=dice.choice((2, 2, 3, 3, 4)))) for _ in range(VOCABULARY_SIZE)])


def words(dice: Random, size: int, least: int, most: int, separator: str = " ", alphabet: tuple[str, str] = LATIN) -> polars.Series:
    """Returns `size` strings, each with `least` to `most` words."""
    counts = dice.integers(least, most + 1, size)
    parts = [either(counts > position, vocabulary(alphabet).gather(skewed(dice, VOCABULARY_SIZE, size)), None) for position in range(most)]
    return polars.select(polars.concat_str(parts, separator=separator, ignore_nulls=True)).to_series()
