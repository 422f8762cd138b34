//! SVG charts with points, lines, bands and bars, drawn with `plotters`.
//!
//! A chart is often shown without the output of its command. Its notes therefore say what it leaves
//! out, and explain what would otherwise look like an error.

use std::error::Error;
use std::ops::Range;

use plotters::coord::Shift;
use plotters::element::DashedPathElement;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::fit::Sample;
use super::text::wrap;

const WIDTH: u32 = 720;
/// The height without the legend and the notes.
const HEIGHT: u32 = 340;
/// The left edge of the legend and the notes.
const FOOTER_LEFT: i32 = 40;
const FOOTER_ROW_HEIGHT: i32 = 18;
/// The most characters that fit in one of two columns of the legend.
const COLUMN_CHARACTERS_MAX: usize = 42;
const DOT_RADIUS: usize = 4;
/// The most dots at one place that are drawn in different sizes.
const DOT_SIZES: usize = 4;
/// The lowest value on a logarithmic axis, which has no place for zero.
const LOGARITHMIC_MIN: f64 = 1e-3;
/// Minimum distance between labels on the x axis, in pixels.
const LABEL_GAP: i32 = 36;
const FONT_FAMILY: &str = "sans-serif";
const FONT_SIZE: u32 = 17;
const FONT: (&str, u32) = (FONT_FAMILY, FONT_SIZE);
const NOTE_FONT: (&str, u32) = (FONT_FAMILY, 15);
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
type Canvas<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// The data and its style.
#[derive(Clone, Debug)]
pub enum Shape {
    /// Dots.
    Points(Vec<(f64, f64)>),
    /// A line from point to point.
    Line(Vec<(f64, f64)>),
    /// Hollow dots that a dashed line connects.
    Dashed(Vec<(f64, f64)>),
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

/// How values are placed on the y axis.
#[derive(Clone, Copy, Debug, Default)]
pub enum Scale {
    /// In equal steps from zero.
    #[default]
    Linear,
    /// In equal ratios. The function formats the value of a tick.
    Logarithmic(fn(f64) -> String),
}

/// A chart with two axes.
#[derive(Clone, Debug, Default)]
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
    /// The scale of the y axis.
    pub scale: Scale,
    /// Texts beside points.
    pub labels: Vec<Label>,
    /// Sentences below the legend.
    pub notes: Vec<String>,
}

/// A text beside a point.
#[derive(Clone, Debug)]
pub struct Label {
    pub(crate) position: (f64, f64),
    pub(crate) text: String,
}

impl Scale {
    /// The position of `value` on the axis.
    fn position(self, value: f64) -> f64 {
        match self {
            Scale::Linear => value,
            Scale::Logarithmic(_) => libm::log10(value.max(LOGARITHMIC_MIN)),
        }
    }

    /// The positions that an axis needs to show `values`, with some padding.
    fn range(self, values: &[f64]) -> Range<f64> {
        let positions = || values.iter().map(|&value| self.position(value));
        let low = positions().reduce(f64::min).unwrap_or(0.0);
        let high = positions().fold(low, f64::max);
        match self {
            Scale::Linear if high > 0.0 => 0.0..high * 1.05,
            Scale::Linear => 0.0..1.0,
            // The padding is a factor of 1.6, so the axis is long enough for at least one tick.
            Scale::Logarithmic(_) => low - 0.2..high + 0.2,
        }
    }
}

/// The round values on a logarithmic axis that covers the positions `range`.
fn logarithmic_ticks(range: &Range<f64>) -> Vec<f64> {
    let multiples: &[f64] = match range.end - range.start > 3.0 {
        true => &[1.0],
        false => &[1.0, 2.0, 5.0],
    };
    let exponents = libm::floor(range.start) as i32..=libm::floor(range.end) as i32;
    let powers = exponents.map(|exponent| libm::exp10(exponent.into()));
    let ticks = powers.flat_map(|power| multiples.iter().map(move |multiple| multiple * power));
    ticks
        .filter(|&tick| range.contains(&libm::log10(tick)))
        .collect()
}

/// Renders `panels` as one SVG, from top to bottom.
pub(crate) fn stack(panels: &[Chart]) -> String {
    let mut body = String::new();
    let mut height = 0;
    for panel in panels {
        body += &format!(
            "<g transform=\"translate(0 {height})\">\n{}</g>\n",
            panel.draw()
        );
        height += panel.height();
    }
    format!(
        "<svg width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {WIDTH} {height}\" \
         xmlns=\"http://www.w3.org/2000/svg\">\n{body}</svg>\n"
    )
}

impl Shape {
    /// The points that the axes must cover.
    fn corners(&self) -> Vec<(f64, f64)> {
        match self {
            Shape::Points(points) | Shape::Line(points) | Shape::Dashed(points) => points.clone(),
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
        let mut svg = String::new();
        self.render(&mut svg)
            .expect("drawing into a string cannot fail");
        svg
    }

    fn height(&self) -> u32 {
        let rows = self.legend_rows().len() + self.note_lines().len();
        HEIGHT + FOOTER_ROW_HEIGHT as u32 * rows as u32 + 8
    }

    /// The named series, two in a row if all names are short enough.
    fn legend_rows(&self) -> Vec<Vec<&Series>> {
        let entries = Vec::from_iter(self.series.iter().filter(|series| !series.name.is_empty()));
        let is_short = |series: &&Series| series.name.chars().count() <= COLUMN_CHARACTERS_MAX;
        let columns = if entries.iter().all(is_short) { 2 } else { 1 };
        entries.chunks(columns).map(<[_]>::to_vec).collect()
    }

    fn note_lines(&self) -> Vec<String> {
        // Curves on the x axis are easily taken for missing data.
        let points = self.points();
        let is_all_zero = !points.is_empty() && points.iter().all(|&(_, y)| y == 0.0);
        let zero_note = is_all_zero.then_some("All values are zero.");

        let notes = zero_note
            .into_iter()
            .chain(self.notes.iter().map(String::as_str));
        notes
            .flat_map(|note| Vec::from_iter(wrap(note).lines().map(str::to_owned)))
            .collect()
    }

    /// The points that the axes must cover.
    fn points(&self) -> Vec<(f64, f64)> {
        let corners = self.series.iter().flat_map(|series| series.shape.corners());
        corners
            .filter(|(x, y)| x.is_finite() && y.is_finite())
            .collect()
    }

    /// The ranges of both axes, with some padding.
    fn ranges(&self) -> (Range<f64>, Range<f64>) {
        let (mut xs, ys): (Vec<f64>, Vec<f64>) = self.points().into_iter().unzip();
        xs.extend(self.marks.iter().map(|&(x, _)| x));

        let low = xs.iter().copied().reduce(f64::min).unwrap_or(0.0);
        let high = xs.into_iter().fold(low, f64::max);
        let padding = if high > low { (high - low) * 0.02 } else { 1.0 };
        (low - padding..high + padding, self.scale.range(&ys))
    }

    fn render(&self, svg: &mut String) -> Result<(), Box<dyn Error>> {
        let root = SVGBackend::with_string(svg, (WIDTH, self.height())).into_drawing_area();
        root.fill(&WHITE)?;
        let (upper, footer) = root.split_vertically(HEIGHT);

        let (xs, ys) = self.ranges();
        let grid = BLACK.mix(0.12);
        let mut chart = ChartBuilder::on(&upper)
            .caption(&self.title, (FONT_FAMILY, 21))
            .margin(12)
            .margin_right(24)
            .x_label_area_size(44)
            .y_label_area_size(76)
            .build_cartesian_2d(xs.clone(), ys.clone())?;
        chart
            .configure_mesh()
            // The ticks of the x axis, and those of a logarithmic y axis, are drawn below.
            .x_labels(0)
            .y_labels(if matches!(self.scale, Scale::Linear) {
                8
            } else {
                0
            })
            .y_label_formatter(&|y| short(*y))
            .max_light_lines(0)
            .bold_line_style(grid)
            .label_style(FONT)
            .x_desc(&self.across)
            .y_desc(&self.up)
            .draw()?;
        let pixel = |(x, y): (f64, f64)| chart.backend_coord(&(x, self.scale.position(y)));

        if let Scale::Logarithmic(format_tick) = self.scale {
            let right_aligned = TextStyle::from(FONT).pos(Pos::new(HPos::Right, VPos::Center));
            for tick in logarithmic_ticks(&ys) {
                let (x, y) = pixel((xs.start, tick));
                root.draw(&PathElement::new([(x - 5, y), pixel((xs.end, tick))], grid))?;
                root.draw_text(&format_tick(tick), &right_aligned, (x - 8, y))?;
            }
        }

        // Every tick is drawn, but a label is left out if it would overlap the previous one.
        let centred = TextStyle::from(FONT).pos(Pos::new(HPos::Center, VPos::Top));
        let mut last_label_x = -LABEL_GAP;
        for (position, label) in &self.marks {
            let (x, y) = chart.backend_coord(&(*position, ys.start));
            root.draw(&PathElement::new([(x, y), (x, y + 5)], BLACK))?;
            if (x - last_label_x).abs() >= LABEL_GAP {
                root.draw_text(label, &centred, (x, y + 10))?;
                last_label_x = x;
            }
        }

        for (index, series) in self.series.iter().enumerate() {
            series.draw(&root, &pixel, &self.series[index + 1..])?;
        }
        let located = self
            .labels
            .iter()
            .map(|label| (pixel(label.position), label));
        // A label stays below the top of the plot, where it would touch the title.
        let (_, top) = chart.backend_coord(&(xs.start, ys.end));
        for ((x, y), texts) in merge_nearby(located) {
            root.draw_text(&texts.join(", "), &FONT.into(), (x + 6, top.max(y - 18)))?;
        }

        self.draw_footer(&footer)?;
        Ok(root.present()?)
    }

    /// Draws a swatch and a name for each entry of the legend, and the notes below them.
    fn draw_footer(&self, area: &Canvas<'_>) -> Result<(), Box<dyn Error>> {
        const COLUMN_WIDTH: i32 = 336;
        const SWATCH_SIZE: i32 = 12;
        const NAME_INDENT: i32 = 18;

        let mut y = 0;
        for row in self.legend_rows() {
            for (series, column) in row.into_iter().zip(0..) {
                let x = FOOTER_LEFT + COLUMN_WIDTH * column;
                let corners = [(x, y), (x + SWATCH_SIZE, y + SWATCH_SIZE)];
                area.draw(&Rectangle::new(corners, series.rgb().filled()))?;
                area.draw_text(&series.name, &FONT.into(), (x + NAME_INDENT, y + 1))?;
            }
            y += FOOTER_ROW_HEIGHT;
        }

        for line in self.note_lines() {
            area.draw_text(&line, &NOTE_FONT.into(), (FOOTER_LEFT, y + 4))?;
            y += FOOTER_ROW_HEIGHT;
        }
        Ok(())
    }

    /// A chart over cluster sizes, whose x values are their base 2 logarithms.
    pub(crate) fn by_size(title: &str, unit: &str, sizes: &[usize], series: Vec<Series>) -> Self {
        let mut sizes = sizes.to_vec();
        sizes.sort_unstable();
        let mark = |&nodes: &usize| (libm::log2(nodes as f64), nodes.to_string());
        Chart {
            title: title.to_owned(),
            across: "members".to_owned(),
            up: unit.to_owned(),
            marks: sizes.iter().map(mark).collect(),
            series,
            ..Chart::default()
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

    /// Dots that a line connects from left to right.
    pub(crate) fn curve(name: String, colour: usize, mut points: Vec<(f64, f64)>) -> [Series; 2] {
        points.sort_by(|one, other| one.0.total_cmp(&other.0));
        Series::path(name, colour, points)
    }

    /// Dots that a line connects in the given order.
    pub(crate) fn path(name: String, colour: usize, points: Vec<(f64, f64)>) -> [Series; 2] {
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

        ranges.sort_by(|one, other| one.0.total_cmp(&other.0));
        let band = Series::unnamed(colour, Shape::Band(ranges));
        let [line, dots] = Series::curve(format!("{name}: mean and range"), colour, means);
        [band, line, dots]
    }

    fn rgb(&self) -> RGBColor {
        COLOURS.get(self.colour).copied().unwrap_or_else(|| {
            // Steps of the golden ratio around the colour wheel never repeat a hue.
            let hue = (self.colour as f64 * 0.618_034).fract();
            let (red, green, blue) = HSLColor(hue, 0.7, 0.35).rgb();
            RGBColor(red, green, blue)
        })
    }

    /// Draws the series, on top of which the `later` ones will be drawn.
    fn draw(
        &self,
        canvas: &Canvas<'_>,
        pixel: &impl Fn((f64, f64)) -> Pixel,
        later: &[Series],
    ) -> Result<(), Box<dyn Error>> {
        let colour = self.rgb();
        let pixels = |points: &[(f64, f64)]| Vec::from_iter(points.iter().copied().map(pixel));
        match &self.shape {
            Shape::Points(points) => {
                let later_dots =
                    Vec::from_iter(later.iter().flat_map(|series| match &series.shape {
                        Shape::Points(points) => pixels(points),
                        _ => Vec::new(),
                    }));
                for dot in pixels(points) {
                    // A dot that others will cover is larger, so that its rim stays visible.
                    let covering = later_dots.iter().filter(|&&other| other == dot).count();
                    let radius = DOT_RADIUS + 2 * covering.min(DOT_SIZES - 1);
                    canvas.draw(&Circle::new(dot, radius as u32, colour.filled()))?;
                }
            }
            Shape::Line(points) => {
                canvas.draw(&PathElement::new(pixels(points), colour.stroke_width(2)))?
            }
            Shape::Dashed(points) => {
                let style = colour.stroke_width(1);
                canvas.draw(&DashedPathElement::new(pixels(points), 6, 5, style))?;
                for dot in pixels(points) {
                    canvas.draw(&Circle::new(dot, DOT_RADIUS as u32, style))?;
                }
            }
            Shape::Band(band) => {
                let lower = band.iter().map(|&(x, low, _)| (x, low));
                let upper = band.iter().rev().map(|&(x, _, high)| (x, high));
                let outline = Vec::from_iter(lower.chain(upper).map(pixel));
                canvas.draw(&Polygon::new(outline, colour.mix(0.15)))?;
            }
            Shape::Bars(bars) => {
                for &(x, width, height) in bars {
                    let corners = [(x, height), (x + width, 0.0)].map(pixel);
                    canvas.draw(&Rectangle::new(corners, colour.mix(0.8).filled()))?;
                }
            }
        }
        Ok(())
    }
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
            ..Chart::default()
        };
        let svg = chart.draw();
        assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"));
        assert_eq!(svg.matches("<circle").count(), 2);
        assert_eq!(svg.matches("<polygon").count(), 1);
        assert!(svg.contains("a &lt; b") && !svg.contains("NaN"));
    }

    #[test]
    fn an_empty_chart_has_no_nan_coordinates() {
        for scale in [Scale::Linear, Scale::Logarithmic(short)] {
            let svg = Chart {
                scale,
                ..Chart::default()
            }
            .draw();
            assert!(!svg.contains("NaN") && !svg.contains("zero"));
        }
    }

    /// A chart with one dot for each name and height.
    fn dots(entries: &[(&str, f64)]) -> Chart {
        let series = entries
            .iter()
            .enumerate()
            .map(|(colour, &(name, y))| Series::new(name, colour, Shape::Points(vec![(1.0, y)])));
        Chart::by_size("", "", &[2], series.collect())
    }

    #[test]
    fn equal_values_do_not_hide_each_other() {
        let equal = dots(&[("a", 0.0), ("b", 0.0)]).draw();
        assert!(equal.contains(r#"r="6""#) && equal.contains("All values are zero."));
        let different = dots(&[("a", 0.0), ("b", 1.0)]).draw();
        assert!(!different.contains(r#"r="6""#) && !different.contains("zero"));
    }

    #[test]
    fn a_long_name_gets_a_whole_row_of_the_legend() {
        let rows = |name: &str| dots(&[(name, 1.0), ("b", 2.0)]).legend_rows().len();
        assert_eq!(rows("a"), 1);
        assert_eq!(rows("128 members, loss 10 %, round-robin, blocked"), 2);
    }

    #[test]
    fn no_two_series_share_a_colour() {
        let colour = |index| Series::unnamed(index, Shape::Line(Vec::new())).rgb();
        for index in 0..30 {
            assert!((0..index).all(|earlier| colour(earlier) != colour(index)));
        }
    }

    #[test]
    fn a_curve_runs_from_left_to_right() {
        let [line, _] = Series::curve(String::new(), 0, vec![(3.0, 1.0), (1.0, 2.0), (2.0, 3.0)]);
        assert_eq!(line.shape.corners(), [(1.0, 2.0), (2.0, 3.0), (3.0, 1.0)]);
    }

    #[test]
    fn a_logarithmic_axis_has_round_ticks_at_any_span() {
        let ticks = |values: &[f64]| logarithmic_ticks(&Scale::Logarithmic(short).range(values));
        assert_eq!(ticks(&[1.2, 7600.0]), [1.0, 10.0, 100.0, 1000.0, 10000.0]);
        assert_eq!(ticks(&[1.2, 3.5]), [1.0, 2.0, 5.0]);
        assert_eq!(ticks(&[3.0]), [2.0]);
    }
}
