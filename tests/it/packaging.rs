//! Files shipped with the program: manual, manifests and the systemd unit.

mod files;
mod systemd;
