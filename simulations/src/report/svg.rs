//! SVG charts with points, lines, bands and bars, drawn with `plotters`.

use std::error::Error;
use std::ops::Range;

use plotters::coord::Shift;
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::fit::Sample;

const WIDTH: u32 = 720;
/// The height without the legend.
const HEIGHT: u32 = 400;
const LEGEND_ROW_HEIGHT: u32 = 20;
/// Minimum distance between labels on the x axis, in pixels.
const LABEL_GAP: i32 = 36;
const FONT_FAMILY: &str = "sans-serif";
const FONT_SIZE: u32 = 17;
const FONT: (&str, u32) = (FONT_FAMILY, FONT_SIZE);
/// Colours that most colour-blind readers can tell apart.
const COLOURS: [RGBColor; 7] = [
    RGBColor(0x00, 0x72, 0xb2),
    RGBColor(0xd5, 0x5e, 0x00),
    RGBColor(0x00, 0x9e, 0x73),
    RGBColor(0xcc, 0x79, 0xa7),
    RGBColor(0x55, 0x55, 0x55),
    RGBColor(0xe6, 0x9f, 0x00),
    RGBColor(0x56, 0xb4, 0xe9),
];

type Pixel = (i32, i32);
type Plot<'a> = DrawingArea<SVGBackend<'a>, Cartesian2d<RangedCoordf64, RangedCoordf64>>;

/// The data and its style.
#[derive(Clone, Debug)]
pub enum Shape {
    /// Dots.
    Points(Vec<(f64, f64)>),
    /// A line from point to point.
    Line(Vec<(f64, f64)>),
    /// The area between two heights, as (x, low, high).
    Band(Vec<(f64, f64, f64)>),
    /// Bars as (x, width, height).
    Bars(Vec<(f64, f64, f64)>),
}

/// A data series.
#[derive(Clone, Debug)]
pub struct Series {
    /// The legend label; empty to omit it.
    pub name: String,
    /// An index into the palette.
    pub colour: usize,
    /// The data and its style.
    pub shape: Shape,
}

/// A chart with two axes.
#[derive(Clone, Debug)]
pub struct Chart {
    /// The title.
    pub title: String,
    /// The x axis label.
    pub across: String,
    /// The y axis label.
    pub up: String,
    /// Ticks on the x axis, as position and label.
    pub marks: Vec<(f64, String)>,
    /// The series, from back to front.
    pub series: Vec<Series>,
}

/// A text beside a point.
pub(crate) struct Label {
    pub(crate) position: (f64, f64),
    pub(crate) text: String,
}

impl Shape {
    /// The points that the axes must cover.
    fn corners(&self) -> Vec<(f64, f64)> {
        match self {
            Shape::Points(points) | Shape::Line(points) => points.clone(),
            Shape::Band(band) => band
                .iter()
                .flat_map(|&(x, low, high)| [(x, low), (x, high)])
                .collect(),
            Shape::Bars(bars) => bars
                .iter()
                .flat_map(|&(x, width, height)| [(x, height), (x + width, 0.0)])
                .collect(),
        }
    }
}

impl Chart {
    /// Renders the chart as SVG.
    #[must_use]
    pub fn draw(&self) -> String {
        self.draw_labelled(&[])
    }

    pub(crate) fn draw_labelled(&self, labels: &[Label]) -> String {
        self.draw_with(labels, short)
    }

    /// Renders a chart whose y values are base 2 logarithms.
    pub(crate) fn draw_logarithmic(&self) -> String {
        self.draw_with(&[], |y| short(libm::exp2(y)))
    }

    fn draw_with(&self, labels: &[Label], format_y_tick: fn(f64) -> String) -> String {
        let mut svg = String::new();
        self.render(labels, format_y_tick, &mut svg)
            .expect("drawing into a string cannot fail");
        svg
    }

    /// The ranges of both axes, with some padding. The y axis starts at zero.
    fn ranges(&self) -> (Range<f64>, Range<f64>) {
        let corners = self.series.iter().flat_map(|series| series.shape.corners());
        let points = corners.chain(self.marks.iter().map(|&(x, _)| (x, 0.0)));
        let (xs, ys): (Vec<f64>, Vec<f64>) = points
            .filter(|(x, y)| x.is_finite() && y.is_finite())
            .unzip();

        let low = xs.iter().copied().reduce(f64::min).unwrap_or(0.0);
        let high = xs.into_iter().fold(low, f64::max);
        let padding = if high > low { (high - low) * 0.02 } else { 1.0 };
        let top = ys.into_iter().fold(0.0, f64::max);
        (
            low - padding..high + padding,
            0.0..if top > 0.0 { top * 1.05 } else { 1.0 },
        )
    }

    fn render(
        &self,
        labels: &[Label],
        format_y_tick: fn(f64) -> String,
        svg: &mut String,
    ) -> Result<(), Box<dyn Error>> {
        let legend_entries: Vec<&Series> = self
            .series
            .iter()
            .filter(|series| !series.name.is_empty())
            .collect();
        let legend_height = LEGEND_ROW_HEIGHT * legend_entries.len().div_ceil(2) as u32 + 8;
        let root =
            SVGBackend::with_string(svg, (WIDTH, HEIGHT + legend_height)).into_drawing_area();
        root.fill(&WHITE)?;
        let (upper, legend) = root.split_vertically(HEIGHT);

        let (xs, ys) = self.ranges();
        let mut chart = ChartBuilder::on(&upper)
            .caption(&self.title, (FONT_FAMILY, 21))
            .margin(12)
            .margin_right(24)
            .x_label_area_size(44)
            .y_label_area_size(64)
            .build_cartesian_2d(xs, ys)?;
        chart
            .configure_mesh()
            // The ticks of the x axis are drawn below, from `marks`.
            .x_labels(0)
            .y_labels(8)
            .y_label_formatter(&|y| format_y_tick(*y))
            .max_light_lines(0)
            .bold_line_style(BLACK.mix(0.12))
            .label_style(FONT)
            .x_desc(&self.across)
            .y_desc(&self.up)
            .draw()?;

        // Every tick is drawn, but a label is left out if it would overlap the previous one.
        let centred = TextStyle::from(FONT).pos(Pos::new(HPos::Center, VPos::Top));
        let mut last_label_x = -LABEL_GAP;
        for (position, label) in &self.marks {
            let (x, y) = chart.backend_coord(&(*position, 0.0));
            root.draw(&PathElement::new([(x, y), (x, y + 5)], BLACK))?;
            if (x - last_label_x).abs() >= LABEL_GAP {
                root.draw_text(label, &centred, (x, y + 10))?;
                last_label_x = x;
            }
        }

        for series in &self.series {
            series.draw(chart.plotting_area())?;
        }
        let located = labels
            .iter()
            .map(|label| (chart.backend_coord(&label.position), label));
        for ((x, y), texts) in merge_nearby(located) {
            root.draw_text(&texts.join(", "), &FONT.into(), (x + 6, y - 18))?;
        }

        draw_legend(&legend, &legend_entries)?;
        Ok(root.present()?)
    }

    /// A chart over cluster sizes, whose x values are their base 2 logarithms.
    pub(crate) fn by_size(title: &str, unit: &str, sizes: &[usize], series: Vec<Series>) -> Self {
        let mark = |&nodes: &usize| (libm::log2(nodes as f64), nodes.to_string());
        Chart {
            title: title.to_owned(),
            across: "members".to_owned(),
            up: unit.to_owned(),
            marks: sizes.iter().map(mark).collect(),
            series,
        }
    }
}

impl Series {
    pub(crate) fn new(name: impl Into<String>, colour: usize, shape: Shape) -> Self {
        Series {
            name: name.into(),
            colour,
            shape,
        }
    }

    /// A series that has no entry in the legend.
    pub(crate) fn unnamed(colour: usize, shape: Shape) -> Self {
        Series::new("", colour, shape)
    }

    /// Dots connected by a line.
    pub(crate) fn curve(name: String, colour: usize, points: Vec<(f64, f64)>) -> [Series; 2] {
        [
            Series::unnamed(colour, Shape::Line(points.clone())),
            Series::new(name, colour, Shape::Points(points)),
        ]
    }

    /// The means of `samples` by cluster size, in a band from their minima to their maxima.
    pub(crate) fn mean_and_range<'a>(
        name: &str,
        colour: usize,
        samples: impl Iterator<Item = (usize, &'a Sample)>,
    ) -> [Series; 3] {
        let mut means = Vec::new();
        let mut ranges = Vec::new();
        for (nodes, sample) in samples.filter(|(_, sample)| !sample.is_empty()) {
            let x = libm::log2(nodes as f64);
            means.push((x, sample.mean()));
            ranges.push((x, sample.quantile(0.0), sample.quantile(1.0)));
        }

        let band = Series::unnamed(colour, Shape::Band(ranges));
        let [line, dots] = Series::curve(format!("{name}: mean and range"), colour, means);
        [band, line, dots]
    }

    fn rgb(&self) -> RGBColor {
        COLOURS[self.colour % COLOURS.len()]
    }

    fn draw(&self, plot: &Plot<'_>) -> Result<(), Box<dyn Error>> {
        let colour = self.rgb();
        match &self.shape {
            Shape::Points(points) => {
                for &point in points {
                    plot.draw(&Circle::new(point, 4, colour.filled()))?;
                }
            }
            Shape::Line(points) => {
                plot.draw(&PathElement::new(points.clone(), colour.stroke_width(2)))?
            }
            Shape::Band(band) => {
                let lower = band.iter().map(|&(x, low, _)| (x, low));
                let upper = band.iter().rev().map(|&(x, _, high)| (x, high));
                plot.draw(&Polygon::new(
                    lower.chain(upper).collect::<Vec<_>>(),
                    colour.mix(0.15),
                ))?;
            }
            Shape::Bars(bars) => {
                for &(x, width, height) in bars {
                    plot.draw(&Rectangle::new(
                        [(x, height), (x + width, 0.0)],
                        colour.mix(0.8).filled(),
                    ))?;
                }
            }
        }
        Ok(())
    }
}

/// Draws a swatch and a name for each of the `entries`, in two columns.
fn draw_legend(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    entries: &[&Series],
) -> Result<(), Box<dyn Error>> {
    const LEFT: i32 = 76;
    const COLUMN_WIDTH: i32 = 320;
    const SWATCH_SIZE: i32 = 12;
    const NAME_INDENT: i32 = 18;

    for (series, index) in entries.iter().zip(0..) {
        let x = LEFT + COLUMN_WIDTH * (index % 2);
        let y = LEGEND_ROW_HEIGHT as i32 * (index / 2);
        let corners = [(x, y), (x + SWATCH_SIZE, y + SWATCH_SIZE)];
        area.draw(&Rectangle::new(corners, series.rgb().filled()))?;
        area.draw_text(&series.name, &FONT.into(), (x + NAME_INDENT, y + 1))?;
    }
    Ok(())
}

/// Groups the texts of labels that would overlap, under the pixel of the first.
fn merge_nearby<'a>(
    labels: impl Iterator<Item = (Pixel, &'a Label)>,
) -> Vec<(Pixel, Vec<&'a str>)> {
    let mut groups: Vec<(Pixel, Vec<&str>)> = Vec::new();
    for ((x, y), label) in labels {
        let is_near =
            |other: Pixel| (x - other.0).abs() < LABEL_GAP && y.abs_diff(other.1) < FONT_SIZE;
        match groups.iter_mut().find(|(pixel, _)| is_near(*pixel)) {
            Some((_, texts)) if texts.contains(&label.text.as_str()) => {}
            Some((_, texts)) => texts.push(&label.text),
            None => groups.push(((x, y), vec![&label.text])),
        }
    }
    groups
}

/// Formats a number with at most three decimals and no trailing zeros.
#[must_use]
pub fn short(figure: f64) -> String {
    let text = format!("{figure:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_is_a_complete_svg_with_its_shapes_and_escaped_text() {
        let chart = Chart {
            title: "a < b".into(),
            across: "N".into(),
            up: "ms".into(),
            marks: vec![(4.0, "16".into()), (5.0, "32".into())],
            series: vec![
                Series {
                    name: "mean".into(),
                    colour: 0,
                    shape: Shape::Points(vec![(4.0, 1.0), (5.0, 2.0)]),
                },
                Series {
                    name: String::new(),
                    colour: 0,
                    shape: Shape::Band(vec![(4.0, 0.5, 1.5), (5.0, 1.5, 2.5)]),
                },
            ],
        };
        let svg = chart.draw();
        assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"));
        assert_eq!(svg.matches("<circle").count(), 2);
        assert_eq!(svg.matches("<polygon").count(), 1);
        assert!(svg.contains("a &lt; b") && !svg.contains("NaN"));
    }

    #[test]
    fn an_empty_chart_has_no_nan_coordinates() {
        let chart = Chart {
            title: String::new(),
            across: String::new(),
            up: String::new(),
            marks: Vec::new(),
            series: Vec::new(),
        };
        assert!(!chart.draw().contains("NaN"));
    }
}
