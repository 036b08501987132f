"""The stored measurements, and their statistics."""

import json
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path

Figures = dict[str, float]


@dataclass
class Result:
    """One run of a load: the figures of each side, by round, or by minute for the soak."""

    machine: str
    versions: dict[str, str]
    seconds: int
    sides: dict[str, list[Figures]] = field(default_factory=dict)

    def values(self, side: str, figure: str) -> list[float]:
        return [figures[figure] for figures in self.sides.get(side, []) if figure in figures]

    def ratios(self, side: str, other: str, figure: str) -> list[float]:
        """Returns the ratios within each round, in which the machine's speed varies least."""
        pairs = zip(self.values(side, figure), self.values(other, figure), strict=False)
        return [ours / theirs for ours, theirs in pairs if theirs]


def read(folder: Path) -> dict[str, Result]:
    path = folder / "sustained.json"
    if not path.exists():
        return {}
    try:
        return {name: Result(**fields) for name, fields in json.loads(path.read_text()).items()}
    except (ValueError, TypeError, AttributeError) as error:
        raise RuntimeError(f"{path} is not a valid results file ({error}): remove it, or choose another --out") from error


def save(folder: Path, load: str, result: Result) -> None:
    """Replaces a load's result as a whole, so that no ratio compares different runs."""
    merged = read(folder) | {load: result}
    temporary = folder / "sustained.json.tmp"
    temporary.write_text(json.dumps(merged, default=asdict) + "\n")
    temporary.replace(folder / "sustained.json")


def number(value: float) -> str:
    """Formats a value with at most three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.{0 if rounded >= 20 else 1 if rounded >= 2 else 2}f}"


def spread(values: list[float]) -> str:
    """Formats the median, and the range if there is one."""
    if not values:
        return ""
    median, low, high = (number(value) for value in (statistics.median(values), min(values), max(values)))
    return median if low == high else f"{median} ({low}–{high})"
