"""Generates page views whose shares of distinct and empty values resemble those of ClickBench's table. Like its file, they are
clustered by site, day and visitor."""

import numpy
import polars

from month_rows import HEX, Integers, tokens
from query_random import CYRILLIC, Array, chance, either, hashed, skewed, text, timestamps, vocabulary, words

SORT_KEY = ["site", "day", "visitor", "moment"]
# 2013-07-01, in seconds.
FIRST_DAY = 1_372_636_800
DAYS = [1, 2, 4, 5, 6, 7, 8, 9, 13, 14, 19, 20, 27, 28, 29, 30]
REPORTED_SITE = 62
PAGES_PER_SITE_MAX = 10**8
OTHER_COLUMNS = 24

Columns = dict[str, polars.Series | Array]


class Views:
    """Page views, grouped into visits. A visit has one site, day and visitor."""

    def __init__(self, rows: int) -> None:
        self.rows, self.dice = rows, numpy.random.default_rng(1)
        lengths = numpy.ceil(self.dice.lognormal(0.65, 1.05, rows)).astype(numpy.int64)
        self.visits = visits = int(numpy.searchsorted(numpy.cumsum(lengths), rows)) + 1

        site = numpy.where(chance(self.dice, 0.0074, visits), REPORTED_SITE, REPORTED_SITE + 1 + hashed(skewed(self.dice, 2000, visits)) % 250_000)
        visitor = numpy.where(chance(self.dice, 0.02, visits), skewed(self.dice, 3000, visits), self.dice.integers(0, rows // 3, visits))
        day = self.dice.choice(DAYS, visits)

        order = numpy.lexsort((hashed(visitor, 5), day, site))
        self.visit: Integers = numpy.repeat(numpy.arange(visits), lengths[order])[:rows]
        self.site, self.visitor, self.day = (values[order][self.visit] for values in (site, visitor, day))
        self.is_first = numpy.diff(self.visit, prepend=-1) > 0

    def of_views(self, share: float) -> Array:
        """Selects a share of the views."""
        return chance(self.dice, share, self.rows)

    def of_visits(self, share: float) -> Array:
        """Selects all views of a share of the visits."""
        return chance(self.dice, share, self.visits)[self.visit]

    def trait(self, salt: int, count: int) -> Integers:
        """Returns a heavily skewed number below `count`, which is the same in all views of a visitor."""
        fraction = hashed(self.visitor, salt) % 10**6 / 1e6
        return ((count + 1.0) ** (fraction**2) - 1).astype(numpy.int64)


def small(values: Array) -> Array:
    return values.astype(numpy.int16)


def identity_columns(views: Views) -> Columns:
    pauses = numpy.cumsum(views.dice.integers(1, 120, views.rows))
    starts = views.dice.integers(0, 84_000, views.is_first.sum()) - pauses[views.is_first]
    second = numpy.minimum(starts[views.visit] + pauses, 86_399)
    moment = timestamps((FIRST_DAY + views.day * 86_400 + second) * 10**6)

    return {
        "view_id": views.dice.integers(2**62, 2**63 - 1, views.rows),
        "moment": moment,
        "day": moment.cast(polars.Date),
        "site": views.site.astype(numpy.int32),
        "visitor": hashed(views.visitor, 5),
        "address": hashed(views.visitor * 5 // 9, 6).astype(numpy.int32),
        "region": views.trait(2, 4000).astype(numpy.int32),
    }


def urls_and_titles(views: Views) -> tuple[polars.Series, polars.Series]:
    dice = views.dice
    sites, site, sizes = numpy.unique(views.site, return_inverse=True, return_counts=True)
    pages, page = numpy.unique(site * PAGES_PER_SITE_MAX + skewed(dice, sizes[site] // 5 + 2, views.rows), return_inverse=True)
    count, rank = len(pages), pages % PAGES_PER_SITE_MAX
    hosts = (either(chance(dice, 0.3, len(sites)), "www.") + words(dice, len(sites), 1, 2, "-") + ".example").gather(pages // PAGES_PER_SITE_MAX)

    # The searched word is on no popular page, which keeps it rare.
    paths = words(dice, count, 2, 6, "/") + "/" + text(dice.integers(0, 10**7, count))
    parameters = either(chance(dice, 0.4, count), "?" + words(dice, count, 2, 9, "=1&") + "=" + tokens(dice, count, 12, HEX))
    urls = "http://" + hosts + "/" + paths + parameters + either(chance(dice, 0.0002, count) & (rank > 50), "&from=google")
    titles = words(dice, count, 3, 9, alphabet=CYRILLIC) + either(chance(dice, 0.0005, count) & (rank > 50), " Google") + " - " + hosts

    # Beyond a site's ten most popular pages, four share a title.
    return urls.gather(page), titles.gather(numpy.where(rank[page] > 9, page // 4 * 4, page))


def search_phrases(views: Views) -> polars.Series:
    """Most views have the phrase of their visit."""
    dice, count = views.dice, views.rows // 8
    of_visit = numpy.where(chance(dice, 0.3, views.visits), skewed(dice, count, views.visits), dice.integers(0, count, views.visits))
    phrase = numpy.where(views.of_views(0.75), of_visit[views.visit], dice.integers(0, count, views.rows))
    return words(dice, count, 2, 6, alphabet=CYRILLIC).gather(phrase)


def traffic_columns(views: Views, url: polars.Series) -> Columns:
    is_search = views.of_visits(0.22) & (views.is_first | views.of_views(0.46))
    phrase = either(is_search, search_phrases(views))
    results_page = "http://search.example/?text=" + phrase + "&region=" + text(views.trait(2, 4000))
    previous_page = either(views.of_views(0.8), url.shift(1, fill_value=""))

    return {
        "referrer": either(is_search & views.is_first, results_page, previous_page),
        "phrase": phrase,
        "search_engine": small(is_search * (2 + views.trait(7, 60))),
        "ad_network": small(views.of_visits(0.0063) * (2 + skewed(views.dice, 18, views.visits))[views.visit]),
        "channel": small(numpy.where(views.is_first, views.dice.choice([0, 1, 2, 3, 5, 6], views.rows), -1)),
    }


def device_columns(views: Views) -> Columns:
    phone = numpy.where(hashed(views.visitor, 3) % 100 < 6, 1 + views.trait(4, 120), 0)
    return {
        "phone": small(phone % 40),
        "phone_model": either(phone > 0, vocabulary().gather(phone)),
        "screen_width": small(1024 + views.trait(8, 900) * 344 % 1500),
        "window_width": small(800 + views.trait(9, 3000) * 77 % 1100),
        "window_height": small(500 + views.trait(10, 3000) * 53 % 600),
    }


def other_column(views: Views, number: int) -> polars.Series | Array:
    """Returns a column that no query names. It makes the table wide."""
    salt = 20 + number
    match number % 8:
        case 0:
            return small(views.trait(salt, 30))
        case 1:
            return small(numpy.zeros(views.rows))
        case 2:
            return either(views.of_visits(0.02), vocabulary().gather(views.trait(salt, 500)))
        case 3:
            return small(views.of_views(0.03))
        case 4:
            return vocabulary().gather(views.trait(salt, 12))
        case 5:
            return (views.of_views(0.2) * skewed(views.dice, 30_000, views.rows)).astype(numpy.int32)
        case 6:
            return small(views.trait(salt, 5))
        case _:
            return hashed(views.visitor, salt).astype(numpy.int32)


def generate(rows: int) -> polars.DataFrame:
    views = Views(rows)
    url, title = urls_and_titles(views)
    flags = {"is_reload": 0.07, "is_link": 0.07, "is_download": 0.005, "is_ignored": 0.09}

    columns = identity_columns(views) | {"url": url, "title": title} | traffic_columns(views, url) | device_columns(views)
    columns |= {name: small(views.of_views(share)) for name, share in flags.items()}
    columns |= {f"{name}_hash": (polars.Series(columns[name]).hash() // 2).cast(polars.Int64) for name in ("url", "referrer")}
    columns |= {f"other_{number}": other_column(views, number) for number in range(OTHER_COLUMNS)}
    return polars.DataFrame(columns).sort(SORT_KEY, maintain_order=True)
