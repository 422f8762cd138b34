//! The place of a member, according to its tags `region` and `zone`.

pub(super) mod nearby;

use super::TagMap;
use super::ring::ZONE_TAG;

const REGION_TAG: &str = "region";

/// The region and the zone of a member. An empty tag counts as absent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Site<'a> {
    region: Option<&'a str>,
    zone: Option<&'a str>,
}

/// The distance between two sites, nearest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Distance {
    SameZone,
    SameRegion,
    /// The tags differ, or are missing.
    Remote,
}

impl<'a> Site<'a> {
    pub(crate) fn of(tags: &'a impl TagMap) -> Self {
        let tag = |key| tags.value(key).filter(|value| !value.is_empty());
        Site {
            region: tag(REGION_TAG),
            zone: tag(ZONE_TAG),
        }
    }

    /// The region, and then the zone.
    pub(crate) fn levels(self) -> [Option<&'a str>; 2] {
        [self.region, self.zone]
    }

    /// Zones of one name in different regions are different zones.
    pub(crate) fn distance(self, other: Site<'_>) -> Distance {
        if self.zone.is_some() && self == other {
            Distance::SameZone
        } else if self.region.is_some() && self.region == other.region {
            Distance::SameRegion
        } else {
            Distance::Remote
        }
    }

    /// `REGION/ZONE` or `ZONE`, if the site has a zone.
    pub(crate) fn zone_name(self) -> Option<String> {
        let zone = self.zone?;
        Some(
            self.region
                .map_or_else(|| zone.to_owned(), |region| format!("{region}/{zone}")),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Tags;

    #[test]
    fn only_tags_that_both_members_have_bring_them_closer() {
        let tags = |text: &str| {
            let (region, zone) = text.split_once('/').unwrap();
            Tags::from([
                (REGION_TAG.into(), region.into()),
                (ZONE_TAG.into(), zone.into()),
            ])
        };
        for (one, other, distance) in [
            ("/a", "/a", Distance::SameZone),
            ("eu/a", "eu/a", Distance::SameZone),
            ("eu/a", "eu/b", Distance::SameRegion),
            ("eu/", "eu/", Distance::SameRegion),
            ("eu/a", "us/a", Distance::Remote),
            ("/a", "/b", Distance::Remote),
            ("/", "/", Distance::Remote),
        ] {
            let found = Site::of(&tags(one)).distance(Site::of(&tags(other)));
            assert_eq!(found, distance, "{one} and {other}");
        }
    }
}
