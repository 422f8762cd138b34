//! Errors of a voter's database.

use std::io;

use rusqlite::ErrorCode;

use super::FILE_NAME;
use crate::daemon::locks::error::LockError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DatabaseError {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file is damaged or has lost commits")]
    Damaged,
    #[error("schema {0} needs a newer version of rumord")]
    Newer(i64),
}

impl DatabaseError {
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            // A damaged schema makes a statement fail with the code `Unknown`. A damaged value makes a conversion fail,
            // which has no code.
            DatabaseError::Sqlite(error) => matches!(
                error.sqlite_error_code(),
                None | Some(
                    ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase | ErrorCode::Unknown
                )
            ),
            DatabaseError::Damaged | DatabaseError::Json(_) => true,
            DatabaseError::Io(_) | DatabaseError::Newer(_) => false,
        }
    }
}

impl From<DatabaseError> for LockError {
    fn from(error: DatabaseError) -> Self {
        LockError::Storage(format!("{FILE_NAME}: {error}"))
    }
}

impl From<LockError> for io::Error {
    fn from(error: LockError) -> Self {
        io::Error::other(error)
    }
}
