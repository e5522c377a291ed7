"""Draws Loghold's CPU time as a multiple of each peer's: one group of bars for each workload."""

import math

# By workload and peer.
Ratios = dict[str, dict[str, float]]

COLORS = ["#e0b040", "#b86a1b", "#3b7dc4"]
WIDTH, LEFT, TOP, BAR, GAP = 720, 100, 60, 16, 14


def draw(ratios: Ratios) -> str:
    peers = list(next(iter(ratios.values())))
    largest = max(1.0, *(ratio for of_peers in ratios.values() for ratio in of_peers.values()))
    unit = (WIDTH - LEFT - 50) / (math.ceil(largest * 2) / 2)
    group = len(peers) * BAR + GAP
    bottom = TOP + len(ratios) * group

    parts = ['<text x="12" y="20" font-weight="bold">Loghold\'s CPU time divided by the peer\'s (shorter is better)</text>']
    for position, (peer, color) in enumerate(zip(peers, COLORS, strict=True)):
        x = 12 + position * 230
        parts += [f'<rect x="{x}" y="32" width="12" height="12" fill="{color}"/>', f'<text x="{x + 18}" y="43">{peer}</text>']

    level = LEFT + unit
    parts += [
        f'<path d="M{level:.0f} {TOP - 6}V{bottom}" stroke="#888" stroke-dasharray="4"/>',
        f'<text x="{level:.0f}" y="{bottom + 16}" text-anchor="middle">1x: equal</text>',
    ]
    for row, (workload, of_peers) in enumerate(ratios.items()):
        top = TOP + row * group
        parts.append(f'<text x="{LEFT - 10}" y="{top + group // 2 - 3}" text-anchor="end">{workload}</text>')
        for position, (ratio, color) in enumerate(zip(of_peers.values(), COLORS, strict=True)):
            y, length = top + position * BAR, round(ratio * unit)
            parts += [
                f'<rect x="{LEFT}" y="{y}" width="{length}" height="{BAR - 2}" fill="{color}"/>',
                f'<text x="{LEFT + length + 6}" y="{y + 12}" stroke="#fff" stroke-width="4" paint-order="stroke">{ratio:.2f}x</text>',
            ]

    start = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + 28}" font-family="sans-serif" font-size="13">'
    return "\n".join([start, '<rect width="100%" height="100%" fill="#fff"/>', *parts, "</svg>", ""])
