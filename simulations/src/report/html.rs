//! A self-contained HTML page. All text is escaped.

use super::svg::Chart;

/// A page under construction.
pub struct Page {
    html: String,
}

impl Page {
    pub fn new(title: &str) -> Self {
        let mut page = Page {
            html: include_str!("head.html").to_owned(),
        };
        page.element("title", title);
        page.html += "<main>\n";
        page.element("h1", title);
        page
    }

    /// Adds an element that contains only text.
    pub fn element(&mut self, tag: &'static str, text: &str) {
        self.html += &format!("<{tag}>{}</{tag}>\n", escape(text));
    }

    /// Adds terms and their descriptions.
    pub fn definitions(&mut self, entries: &[(&str, String)]) {
        self.html += "<dl>\n";
        for (term, description) in entries {
            self.element("dt", term);
            self.element("dd", description);
        }
        self.html += "</dl>\n";
    }

    /// Adds charts, side by side where there is room.
    pub fn charts(&mut self, charts: &[Chart]) {
        self.html += "<div class=\"charts\">\n";
        for chart in charts {
            let svg = chart.draw();
            let title = escape(&chart.title);
            self.html += &format!("<div role=\"img\" aria-label=\"{title}\">{svg}</div>\n");
        }
        self.html += "</div>\n";
    }

    pub fn table<const N: usize>(
        &mut self,
        caption: &str,
        columns: [&str; N],
        rows: impl Iterator<Item = [String; N]>,
    ) {
        self.html += "<div class=\"table\"><table>\n";
        self.element("caption", caption);
        self.html += "<tr>";
        columns.iter().for_each(|name| self.element("th", name));
        for row in rows {
            self.html += "<tr>";
            row.iter().for_each(|cell| self.element("td", cell));
        }
        self.html += "</table></div>\n";
    }

    pub fn finish(self) -> String {
        self.html + "</main>\n</html>\n"
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
