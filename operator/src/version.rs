//! Parses Flin versions, as reported by nodes and as used in image tags.

/// The last release, which is the oldest version that the operator manages.
pub(crate) const LAST_RELEASE: Version = Version([0, 5, 0]);
/// The feature level of [`LAST_RELEASE`]. Newer nodes do not serve clients below this level.
pub(crate) const LAST_RELEASE_LEVEL: u32 = 5;

/// A version of the form `x.y.z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}.{}.{}", _0[0], _0[1], _0[2])]
pub struct Version(pub(crate) [u64; 3]);

impl Version {
    /// Returns whether this version is newer than [`LAST_RELEASE`] and all of its patch releases.
    pub(crate) fn is_after_last_release(self) -> bool {
        self.0[..2] > LAST_RELEASE.0[..2]
    }

    /// Parses `x.y.z`, ignoring a leading `v` and any suffix such as `-alpine`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('v').unwrap_or(text);
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let numbers: Option<Vec<_>> =
            text[..end].split('.').map(|part| part.parse().ok()).collect();
        Some(Self(numbers?.try_into().ok()?))
    }

    /// Returns the version in an image's tag, or `None` if the tag is not a version.
    pub(crate) fn from_image(image: &str) -> Option<Self> {
        let name = image.split('@').next()?;
        // A colon before the last slash introduces the registry's port, not a tag.
        let (_, tag) = name.rsplit('/').next()?.split_once(':')?;
        Self::parse(tag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_parsed_only_from_version_tags() {
        let known = [
            "flin-node:0.5.0",
            "flin-node:v0.5.0",
            "localhost:5000/flin/flin-node:0.5.0-alpine",
            "flin-node:0.5.0@sha256:0123",
        ];
        for image in known {
            assert_eq!(Version::from_image(image), Some(Version([0, 5, 0])), "{image}");
        }
        let unknown = [
            "flin-node",
            "flin-node:latest",
            "flin-node:0.2",
            "flin-node:0.5.0.1",
            "flin-node@sha256:0123",
            "registry:5000/flin-node",
        ];
        for image in unknown {
            assert_eq!(Version::from_image(image), None, "{image}");
        }
    }

    #[test]
    fn versions_are_compared_numerically() {
        assert!(Version::parse("0.10.0") > Version::parse("0.9.1"));
    }
}
