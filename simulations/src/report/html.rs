//! A self-contained HTML page. All text is escaped.

use super::svg::{Chart, Label};

/// A page under construction.
pub struct Page(String);

impl Page {
    pub fn new(title: &str) -> Self {
        let mut page = Page(include_str!("head.html").to_owned());
        page.element("title", title);
        page.0 += "<main>\n";
        page.element("h1", title);
        page
    }

    /// Adds an element that contains only text.
    pub fn element(&mut self, tag: &'static str, text: &str) {
        self.0 += &format!("<{tag}>{}</{tag}>\n", escape(text));
    }

    /// Adds terms and their descriptions.
    pub fn definitions(&mut self, entries: &[(&str, String)]) {
        self.0 += "<dl>\n";
        for (term, description) in entries {
            self.element("dt", term);
            self.element("dd", description);
        }
        self.0 += "</dl>\n";
    }

    /// Adds charts, side by side where there is room.
    pub fn charts(&mut self, charts: &[Chart]) {
        self.pictures(charts.iter().map(|chart| (chart, chart.draw())));
    }

    pub fn labelled_chart(&mut self, chart: &Chart, labels: &[Label]) {
        self.pictures([(chart, chart.draw_labelled(labels))]);
    }

    fn pictures<'a>(&mut self, pictures: impl IntoIterator<Item = (&'a Chart, String)>) {
        self.0 += "<div class=\"charts\">\n";
        for (chart, svg) in pictures {
            let title = escape(&chart.title);
            self.0 += &format!("<div role=\"img\" aria-label=\"{title}\">{svg}</div>\n");
        }
        self.0 += "</div>\n";
    }

    pub fn table<const N: usize>(
        &mut self,
        caption: &str,
        columns: [&str; N],
        rows: impl Iterator<Item = [String; N]>,
    ) {
        self.0 += "<div class=\"table\"><table>\n";
        self.element("caption", caption);
        self.0 += "<tr>";
        columns.iter().for_each(|name| self.element("th", name));
        for row in rows {
            self.0 += "<tr>";
            row.iter().for_each(|cell| self.element("td", cell));
        }
        self.0 += "</table></div>\n";
    }

    pub fn finish(self) -> String {
        self.0 + "</main>\n</html>\n"
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
