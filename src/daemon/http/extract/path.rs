//! Path parameters.

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::StatusCode;

use crate::daemon::http::error::ApiError;

/// The decoded path parameter.
pub(crate) fn path_text(path: Result<Path<String>, PathRejection>) -> Result<String, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::new(error.status(), error.body_text()))?;
    Ok(name)
}

/// The path parameter as an id. The error refers the client to the route `list`.
pub(crate) fn path_id(
    path: Result<Path<String>, PathRejection>,
    list: &str,
) -> Result<u64, ApiError> {
    let text = path_text(path)?;
    text.parse().map_err(|_| {
        let detail = format!("invalid id {text:?}: expected an integer; GET {list} lists the ids");
        ApiError::new(StatusCode::BAD_REQUEST, detail)
    })
}
