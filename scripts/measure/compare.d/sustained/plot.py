"""The comparison of three nodes as an SVG of bar charts."""

from html import escape
from statistics import median

from loads import LOADS
from results import Result, number

SIDES = {
    "highwater": ("Highwater, syncs before it acknowledges", "#0b6fb8"),
    "kafka": ("Kafka, does not sync", "#e69f00"),
    "baseline": ("baseline", "#9aa3ab"),
}
FIXED = ["three-nodes"]
PANELS = [
    ("Events per second (higher is better)", "rate", ["three-unlimited"]),
    ("Broker CPU, cores (lower is better)", "cores", FIXED),
    ("Publish to delivery p50, ms (lower is better)", "e2e_p50_ms", FIXED),
    ("Publish to delivery p99, ms (lower is better)", "e2e_p99_ms", FIXED),
]
MARGIN, LINE, PANEL_WIDTH, BAR_WIDTH, LEGEND_WIDTH = 20, 20, 400, 300, 300
INK = "#1f2328"


def text(x: float, y: float, content: str, weight: str = "normal") -> str:
    return f'<text x="{x:.0f}" y="{y + 13:.0f}" font-weight="{weight}">{escape(content)}</text>'


def bar(x: float, y: float, width: float, side: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="16" fill="{SIDES[side][1]}"/>'


def panel(x: int, y: int, title: str, figure: str, results: dict[str, Result]) -> tuple[list[str], int]:
    """Returns a chart's elements and its lower edge. All bars start at zero and share a scale."""
    largest = max(value for result in results.values() for side in result.sides for value in result.values(side, figure))
    scale = BAR_WIDTH / (largest or 1)
    elements = [text(x, y, title, "bold")]
    for name, result in results.items():
        y += LINE + 4
        elements.append(text(x, y, LOADS[name].title))
        for side in result.sides:
            y += LINE
            values = result.values(side, figure)
            low, high = x + scale * min(values), x + scale * max(values)
            elements += [
                bar(x, y, scale * median(values), side),
                f'<path d="M{low:.1f} {y + 4}v8m0 -4H{high:.1f}m0 -4v8" fill="none" stroke="{INK}"/>',
                text(high + 6, y, number(median(values))),
            ]
    return elements, y + LINE


def draw(results: dict[str, Result]) -> str:
    panels = [
        (title, figure, measured)
        for title, figure, names in PANELS
        if (measured := {name: results[name] for name in names if name in results})
    ]
    shown = {side for _, _, measured in panels for result in measured.values() for side in result.sides}
    elements = []
    for index, side in enumerate(side for side in SIDES if side in shown):
        x = MARGIN + index * LEGEND_WIDTH
        elements += [bar(x, MARGIN, 16, side), text(x + 22, MARGIN, SIDES[side][0])]
    top = bottom = MARGIN + LINE
    for index, content in enumerate(panels):
        if index % 2 == 0:
            top = bottom + MARGIN
        chart, edge = panel(MARGIN + index % 2 * PANEL_WIDTH, top, *content)
        elements += chart
        bottom = max(bottom, edge)
    caption = "Default Java clients, 1 KiB events, a consumer group reading; all on two shared cores. Medians and ranges of the rounds."
    elements.append(text(MARGIN, bottom + MARGIN, caption))
    width, height = MARGIN + 2 * PANEL_WIDTH, bottom + LINE + 2 * MARGIN
    size = f'width="{width}" height="{height}"'
    style = f'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="{INK}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {width} {height}" {style}>'
    return "\n".join([head, f'<rect {size} fill="white"/>', *elements, "</svg>\n"])
