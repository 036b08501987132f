//! Plots the results as SVG and PNG: bars for throughput and CPU, percentile curves for latency.

use std::path::{Path, PathBuf};

use anyhow::Context;
use plotters::coord::Shift;
use plotters::element::DashedPathElement;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use plotters::style::{FontStyle, register_font};

use super::plan::side;
use super::table::{Bar, Curve, Spread, Table};

/// Layout width in points, and PNG pixels per point.
const WIDTH: i32 = 1040;
const PNG_SCALE: i32 = 2;
/// Margins left and right of the bars, for names and values.
const NAME_MARGIN: i32 = 290;
const VALUE_MARGIN: i32 = 190;
const ROW_HEIGHT: i32 = 26;
const HEADER_HEIGHT: i32 = 64;
const FOOTER_HEIGHT: i32 = 26;
const CURVES_HEIGHT: i32 = 480;
const LEGEND_ROW_HEIGHT: i32 = 21;
/// Width of the legend, right of the curves.
const LEGEND_WIDTH: i32 = 320;

const TEXT_COLOUR: RGBColor = RGBColor(40, 40, 40);
const MUTED_COLOUR: RGBColor = RGBColor(110, 110, 110);
const GRID_COLOUR: RGBColor = RGBColor(225, 225, 225);
const FONT: &str = "sans-serif";

/// The contents of a plot.
enum Plot {
    Bars { unit: &'static str, digits: usize, bars: Vec<Bar> },
    Curves(Vec<Curve>),
}

/// Draws all plots for a table.
pub(super) fn draw(table: &Table, out: &Path) -> anyhow::Result<()> {
    let font = register_font(FONT, FontStyle::Normal, epaint_default_fonts::UBUNTU_LIGHT);
    font.map_err(|_| anyhow::anyhow!("cannot load the plot font"))?;
    for workload in table.workloads() {
        let bars = |unit, digits, bars| Plot::Bars { unit, digits, bars };
        let mut plots = Vec::new();
        if table.is_latency(&workload) {
            let latencies = [
                ("ack", "acknowledgement", table.ack_curves(&workload)),
                ("end-to-end", "delivery", table.read_curves(&workload)),
            ];
            for (name, event, curves) in latencies {
                // Clusters get their own plot, because twenty curves are unreadable.
                let (clusters, single) =
                    curves.into_iter().partition(|curve| is_cluster(&curve.side));
                let title = format!("latency from scheduled send to {event}");
                plots.push((name.to_owned(), format!("{title}, one node"), Plot::Curves(single)));
                let (name, title) = (format!("{name}-3-nodes"), format!("{title}, three nodes"));
                plots.push((name, title, Plot::Curves(clusters)));
            }
        } else {
            let (rates, cpu) = (table.rates(&workload), table.cpu(&workload));
            let both = [
                ("throughput", "throughput", bars("MB/s", 0, rates)),
                ("cpu", "server CPU seconds per million records", bars("s", 2, cpu)),
            ];
            plots.extend(both.map(|(name, title, plot)| (name.to_owned(), title.to_owned(), plot)));
        }
        for (name, title, plot) in plots {
            if !plot.is_empty() {
                let path = out.join(format!("{workload}-{name}"));
                plot.save(&format!("{workload}: {title}"), &table.conditions(&workload), &path)?;
            }
        }
    }
    Ok(())
}

fn is_cluster(side: &str) -> bool {
    let families = ["highwater-3", side::KAFKA_CLUSTER, "nats-r3", side::SHARED_DISK];
    families.iter().any(|family| side.starts_with(family))
}

impl Plot {
    fn is_empty(&self) -> bool {
        match self {
            Self::Bars { bars, .. } => bars.is_empty(),
            Self::Curves(curves) => curves.iter().all(|curve| curve.points.is_empty()),
        }
    }

    fn height(&self) -> i32 {
        match self {
            Self::Bars { bars, .. } => {
                HEADER_HEIGHT
                    + ROW_HEIGHT * i32::try_from(bars.len()).unwrap_or(1_000)
                    + FOOTER_HEIGHT
            }
            Self::Curves(_) => CURVES_HEIGHT,
        }
    }

    fn save(&self, title: &str, conditions: &str, path: &Path) -> anyhow::Result<()> {
        let size = |scale: i32| {
            let side = |points: i32| u32::try_from(points * scale).unwrap_or(1);
            (side(WIDTH), side(self.height()))
        };
        let file = |extension: &str| -> PathBuf {
            let mut name = path.as_os_str().to_owned();
            name.push(extension);
            name.into()
        };
        let (svg, png) = (file(".svg"), file(".png"));
        let heading = Heading { title, conditions };
        let area = SVGBackend::new(&svg, size(1)).into_drawing_area();
        Canvas { area: &area, scale: 1 }.draw(self, &heading)?;
        area.present().with_context(|| format!("cannot write {}", svg.display()))?;
        let area = BitMapBackend::new(&png, size(PNG_SCALE)).into_drawing_area();
        Canvas { area: &area, scale: PNG_SCALE }.draw(self, &heading)?;
        area.present().with_context(|| format!("cannot write {}", png.display()))
    }
}

/// A plot's title and subtitle.
struct Heading<'a> {
    title: &'a str,
    conditions: &'a str,
}

/// A drawing surface with coordinates in points.
struct Canvas<'a, B: DrawingBackend> {
    area: &'a DrawingArea<B, Shift>,
    scale: i32,
}

impl<B: DrawingBackend> Canvas<'_, B>
where
    B::ErrorType: 'static,
{
    fn draw(&self, plot: &Plot, heading: &Heading<'_>) -> anyhow::Result<()> {
        self.area.fill(&WHITE)?;
        self.text(heading.title, (16, 20), 17, TEXT_COLOUR, HPos::Left)?;
        self.text(heading.conditions, (16, 42), 12, MUTED_COLOUR, HPos::Left)?;
        match plot {
            Plot::Bars { unit, digits, bars } => self.bars(unit, *digits, bars),
            Plot::Curves(curves) => self.curves(curves),
        }
    }

    fn at(&self, (x, y): (i32, i32)) -> (i32, i32) {
        (x * self.scale, y * self.scale)
    }

    /// Draws text centered vertically on `middle`.
    fn text(
        &self,
        text: &str,
        (x, middle): (i32, i32),
        points: i32,
        colour: RGBColor,
        side: HPos,
    ) -> anyhow::Result<()> {
        let font = (FONT, f64::from(points * self.scale)).into_font();
        let style = TextStyle::from(font).color(&colour).pos(Pos::new(side, VPos::Center));
        // Compensate for the font's extra space above the center.
        let at = self.at((x, middle + points / 6));
        self.area.draw(&Text::new(text.to_owned(), at, style))?;
        Ok(())
    }

    fn line(
        &self,
        from: (i32, i32),
        to: (i32, i32),
        colour: RGBColor,
        width: i32,
    ) -> anyhow::Result<()> {
        let style = colour.stroke_width(u32::try_from(width * self.scale).unwrap_or(1));
        self.area.draw(&PathElement::new(vec![self.at(from), self.at(to)], style))?;
        Ok(())
    }

    fn bars(&self, unit: &str, digits: usize, bars: &[Bar]) -> anyhow::Result<()> {
        let highest = bars.iter().map(|bar| bar.spread.maximum).fold(f64::MIN_POSITIVE, f64::max);
        let x_of = |value: f64| {
            NAME_MARGIN
                + round_to_i32(value / highest * f64::from(WIDTH - NAME_MARGIN - VALUE_MARGIN))
        };
        for (row, bar) in (0..).zip(bars) {
            let middle = HEADER_HEIGHT + ROW_HEIGHT * row + ROW_HEIGHT / 2;
            let (top, bottom) = (middle - ROW_HEIGHT / 3, middle + ROW_HEIGHT / 3);
            let Spread { median, minimum, maximum } = bar.spread;
            let corners = [self.at((NAME_MARGIN, top)), self.at((x_of(median), bottom))];
            self.area.draw(&Rectangle::new(corners, colour(&bar.side, !bar.synced).filled()))?;
            // Draw a whisker from the minimum to the maximum.
            self.line((x_of(minimum), middle), (x_of(maximum), middle), TEXT_COLOUR, 1)?;
            for end in [minimum, maximum] {
                self.line((x_of(end), middle - 4), (x_of(end), middle + 4), TEXT_COLOUR, 1)?;
            }
            self.text(&bar.side, (NAME_MARGIN - 10, middle), 13, TEXT_COLOUR, HPos::Right)?;
            let label =
                format!("{median:.digits$} {unit} ({minimum:.digits$} to {maximum:.digits$})");
            self.text(
                &label,
                (x_of(maximum.max(median)) + 8, middle),
                12,
                TEXT_COLOUR,
                HPos::Left,
            )?;
        }
        let bottom = self.area.dim_in_pixel().1;
        let foot = i32::try_from(bottom).unwrap_or(0) / self.scale - FOOTER_HEIGHT / 2;
        let note =
            "Pale bars: acknowledges before syncing. Whiskers: minimum to maximum over the rounds.";
        self.text(note, (16, foot), 11, MUTED_COLOUR, HPos::Left)
    }

    fn curves(&self, curves: &[Curve]) -> anyhow::Result<()> {
        let all = || curves.iter().flat_map(|curve| &curve.points);
        let minimum = all().map(|point| point.1).fold(f64::INFINITY, f64::min).max(1.0);
        let highest = all().map(|point| point.1).fold(minimum, f64::max);
        let nines_max = all().map(|point| nines(point.0)).fold(1.0, f64::max);
        // Round the axis limits to powers of ten.
        let (low, high) = (minimum.log10().floor(), (highest.log10() + 1e-9).ceil().max(1.0));
        let (left, right, top, bottom) =
            (74, WIDTH - LEGEND_WIDTH, HEADER_HEIGHT + 8, CURVES_HEIGHT - 52);
        let x = |nine: f64| left + round_to_i32(nine / nines_max * f64::from(right - left));
        let y = |us: f64| {
            let part = (us.max(1.0).log10() - low) / (high - low).max(1.0);
            bottom - round_to_i32(part * f64::from(bottom - top))
        };
        let mut power = low;
        while power <= high {
            let us = 10_f64.powf(power);
            for step in [1.0, 2.0, 5.0] {
                if us * step <= 10_f64.powf(high) {
                    let height = y(us * step);
                    self.line((left, height), (right, height), GRID_COLOUR, 1)?;
                    self.text(
                        &duration(us * step),
                        (left - 8, height),
                        12,
                        MUTED_COLOUR,
                        HPos::Right,
                    )?;
                }
            }
            power += 1.0;
        }
        for (nine, name) in [
            (0.0, "0 %"),
            (0.301, "50 %"),
            (1.0, "90 %"),
            (2.0, "99 %"),
            (3.0, "99.9 %"),
            (4.0, "99.99 %"),
        ] {
            if nine <= nines_max + 1e-9 {
                self.line((x(nine), top), (x(nine), bottom), GRID_COLOUR, 1)?;
                self.text(name, (x(nine), bottom + 16), 12, MUTED_COLOUR, HPos::Center)?;
            }
        }
        let note = "Latency by percentile. Dashed: acknowledges before syncing.";
        self.text(note, (16, CURVES_HEIGHT - 14), 11, MUTED_COLOUR, HPos::Left)?;
        // Order the legend by each curve's last value.
        let end = |curve: &Curve| curve.points.last().map_or(0.0, |point| point.1);
        let mut order: Vec<&Curve> =
            curves.iter().filter(|curve| !curve.points.is_empty()).collect();
        order.sort_by(|a, b| end(b).total_cmp(&end(a)));
        for (row, curve) in (0..).zip(order) {
            let points: Vec<(i32, i32)> =
                curve.points.iter().map(|point| self.at((x(nines(point.0)), y(point.1)))).collect();
            let middle = top + 10 + LEGEND_ROW_HEIGHT * row;
            self.path(points, curve)?;
            self.path(vec![self.at((right + 14, middle)), self.at((right + 44, middle))], curve)?;
            self.text(&curve.side, (right + 52, middle), 13, TEXT_COLOUR, HPos::Left)?;
        }
        Ok(())
    }

    fn path(&self, points: Vec<(i32, i32)>, curve: &Curve) -> anyhow::Result<()> {
        let width = u32::try_from(2 * self.scale).unwrap_or(1);
        // Both `quorum` and `leader` are dashed, so one of them is also pale.
        let style = colour(&curve.side, curve.side.ends_with(" leader")).stroke_width(width);
        if curve.synced {
            self.area.draw(&PathElement::new(points, style))?;
        } else {
            let (dash, gap) = (6 * self.scale, 4 * self.scale);
            self.area.draw(&DashedPathElement::new(points, dash, gap, style))?;
        }
        Ok(())
    }
}

/// Converts a quantile to its number of nines: 0.9 is 1, and 0.99 is 2.
fn nines(quantile: f64) -> f64 {
    -(1.0 - quantile).max(1e-9).log10()
}

fn duration(us: f64) -> String {
    match us {
        us if us >= 1e6 => format!("{:.0} s", us / 1e6),
        us if us >= 1e3 => format!("{:.0} ms", us / 1e3),
        us => format!("{us:.0} us"),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a pixel coordinate")]
fn round_to_i32(points: f64) -> i32 {
    points.round() as i32
}

/// Returns the colour of a side's family, which is the first prefix that matches.
fn colour(side: &str, is_pale: bool) -> RGBColor {
    let families = [
        (side::LISTENER, RGBColor(0, 175, 190)),
        ("highwater-1", RGBColor(20, 120, 200)),
        (side::CANDIDATE, RGBColor(20, 120, 200)),
        (side::CLUSTER_LISTENER, RGBColor(0, 135, 145)),
        ("highwater-3-ram", RGBColor(110, 90, 230)),
        ("highwater-3", RGBColor(10, 60, 120)),
        ("baseline", RGBColor(135, 105, 75)),
        (side::KAFKA_CLUSTER, RGBColor(160, 20, 110)),
        (side::KAFKA, RGBColor(225, 70, 170)),
        ("nats-r1", RGBColor(245, 150, 30)),
        ("nats-r3", RGBColor(190, 90, 0)),
        ("redis", RGBColor(200, 40, 50)),
        ("rabbitmq-stream", RGBColor(120, 70, 160)),
        ("rabbitmq", RGBColor(60, 150, 80)),
        (side::TONIC, RGBColor(165, 165, 165)),
        ("limit: loopback", RGBColor(190, 190, 190)),
        ("limit", RGBColor(120, 120, 120)),
    ];
    let found = families.iter().find(|(family, _)| side.starts_with(family));
    let full = found.map_or(TEXT_COLOUR, |(_, colour)| *colour);
    if !is_pale || side.starts_with("limit") {
        return full;
    }
    let pale = |part: u8| part / 2 + 127;
    RGBColor(pale(full.0), pale(full.1), pale(full.2))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn every_plot_is_written_as_svg_and_png() {
        let dir = std::env::temp_dir().join(format!("bench-plots-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        draw(&Table::example(), &dir).unwrap();
        let mut names: Vec<String> = fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        let svg = fs::read_to_string(dir.join("publish-1k-1p-throughput.svg")).unwrap();
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(
            names,
            [
                "latency-2000-ack.png",
                "latency-2000-ack.svg",
                "publish-1k-1p-cpu.png",
                "publish-1k-1p-cpu.svg",
                "publish-1k-1p-throughput.png",
                "publish-1k-1p-throughput.svg",
            ]
        );
        assert!(svg.contains("highwater-1 quorum-fsync") && svg.contains("MB/s"));
    }

    #[test]
    fn kafka_and_highwater_over_its_protocol_have_distinct_colours() {
        let sides = [side::GRPC, side::LISTENER, side::KAFKA, side::KAFKA_CLUSTER, "unknown"];
        let colours = std::collections::HashSet::from(sides.map(|side| colour(side, false).rgb()));
        assert_eq!(colours.len(), sides.len());
    }

    #[test]
    fn axis_converts_quantiles_to_nines_and_formats_durations() {
        assert!((nines(0.999) - 3.0).abs() < 1e-9);
        assert_eq!((duration(50.0), duration(2000.0)), ("50 us".to_owned(), "2 ms".to_owned()));
    }
}
