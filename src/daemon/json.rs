//! JSON types shared by the HTTP API, the store and handlers.

mod event;
mod evidence;
mod format;
mod library;
mod member;
pub(super) mod schema;

#[cfg(test)]
pub(super) use self::event::tests;
pub(super) use self::event::{
    EventJson, GAP_KIND, GapJson, HEALTH_KIND, USER_KIND, delivery, kind,
};
pub(super) use self::evidence::{
    EvidenceJson, PartsJson, ProbeJson, ReportJson, ThresholdsJson, probes, text,
};
pub(super) use self::format::{before, millis, refusal, thousandths, timestamp};
pub(super) use self::member::{MaintenanceJson, MemberJson, ServiceJson, UserTags, full_name};
