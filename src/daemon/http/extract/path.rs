//! Path parameters.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;

use crate::daemon::http::problem::Problem;

/// The name in the path.
pub(crate) fn path_text(path: Result<Path<String>, PathRejection>) -> Result<String, Problem> {
    let Path(name) = path.map_err(|error| Problem::new(error.status(), error.body_text()))?;
    Ok(name)
}

/// The number in the path of something that `list` lists.
pub(crate) fn path_id(
    path: Result<Path<String>, PathRejection>,
    list: &str,
) -> Result<u64, Problem> {
    let text = path_text(path)?;
    text.parse().map_err(|_| {
        let detail = format!("{text:?} is no id; give an integer, as GET {list} lists it");
        Problem::new(StatusCode::BAD_REQUEST, detail)
    })
}
