//! Files shipped with the program: manual, manifests and the systemd unit.

mod containers;
mod files;
mod startup;
mod systemd;
