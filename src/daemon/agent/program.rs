//! Checks the program that a restart would execute, which an upgrade or rollback may have replaced.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::fs::{Access, access};

use crate::daemon::settings::check_file;
use crate::daemon::subprocess::{self, Child};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that it runs, and knows this process's flags and the settings in `paths`.
pub(super) async fn check(mut paths: Vec<PathBuf>) -> Result<(), String> {
    let mut arguments = env::args_os();
    let program = arguments.next().unwrap_or_default();
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    let name = program.display().to_string();
    if !subprocess::resolves(&program, is_executable) {
        return Err(format!(
            "{name} is not an executable file; restore it, or stop the agent and start it yourself"
        ));
    }
    if !succeeds(&name, arguments.chain(["--help".into()]).collect()).await {
        return Err(format!(
            "{name} does not run here, or does not accept the agent's flags; replace it"
        ));
    }
    // A file that needs flags or other files would fail for that reason.
    let complete = tokio::task::spawn_blocking(move || {
        paths.retain(|path| check_file(path).is_ok());
        paths
    });
    for path in complete.await.unwrap_or_default() {
        if !succeeds(
            &name,
            vec!["config".into(), "check".into(), path.clone().into()],
        )
        .await
        {
            let path = path.display();
            return Err(format!(
                "{name} does not accept {path}; `{name} config check {path}` shows why"
            ));
        }
    }
    Ok(())
}

async fn succeeds(program: &str, arguments: Vec<std::ffi::OsString>) -> bool {
    let spawned = Child::spawn(&[program.to_owned()], |command| {
        command.args(arguments).stdin(Stdio::null());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Ok(())
    });
    let Ok((mut child, ())) = spawned else {
        return false;
    };
    let status = tokio::time::timeout(TIMEOUT, child.wait()).await;
    matches!(status, Ok(Ok(status)) if status.success())
}
