//! Writes a directory in the OCI image layout, with a single tag. Each method that adds content
//! returns the content's descriptor.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::archive::sha256sum;

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const TAG: &str = "org.opencontainers.image.ref.name";
const BLOBS: &str = "blobs/sha256";

pub(super) struct Layout(PathBuf);

impl Layout {
    pub(super) fn create(dir: PathBuf) -> Result<Self> {
        fs::create_dir_all(dir.join(BLOBS))?;
        fs::write(dir.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
        Ok(Self(dir))
    }

    pub(super) fn add_file(&self, media_type: &str, file: &Path) -> Result<Value> {
        let digest = sha256sum(file)?;
        let size = fs::copy(file, self.0.join(BLOBS).join(&digest))?;
        Ok(descriptor(media_type, &digest, size))
    }

    pub(super) fn add_json(&self, media_type: &str, json: &Value) -> Result<Value> {
        let text = json.to_string();
        let digest = hex::encode(Sha256::digest(&text));
        fs::write(self.0.join(BLOBS).join(&digest), &text)?;
        Ok(descriptor(media_type, &digest, text.len() as u64))
    }

    pub(super) fn add_manifest(&self, config: Value, layer: Value) -> Result<Value> {
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]});
        self.add_json(MANIFEST, &manifest)
    }

    /// Adds a multi-platform image.
    pub(super) fn add_index(&self, manifests: &[Value]) -> Result<Value> {
        let mut seen = BTreeSet::new();
        for manifest in manifests {
            let architecture = &manifest["platform"]["architecture"];
            ensure!(
                seen.insert(architecture.as_str()),
                "there are two images for {architecture}: merge the output of a host with a \
                 different architecture"
            );
        }
        self.add_json(INDEX, &index(manifests))
    }

    pub(super) fn tag(&self, mut descriptor: Value, tag: &str) -> Result<()> {
        descriptor["annotations"] = json!({TAG: tag});
        Ok(fs::write(self.0.join("index.json"), index(&[descriptor]).to_string())?)
    }

    /// Copies the multi-platform image from another layout, and returns its manifests.
    pub(super) fn import(&self, other: &Path, tag: &str) -> Result<Vec<Value>> {
        let tagged = manifests(&other.join("index.json"))?;
        let tagged = tagged.iter().find(|descriptor| descriptor["annotations"][TAG] == tag);
        let digest = tagged.and_then(|tagged| tagged["digest"].as_str()?.strip_prefix("sha256:"));
        let digest = digest.with_context(|| format!("it has no image of version {tag}"))?;
        super::copy_files(&other.join(BLOBS), &self.0.join(BLOBS))?;
        manifests(&other.join(BLOBS).join(digest))
    }
}

fn descriptor(media_type: &str, digest: &str, size: u64) -> Value {
    json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": size})
}

fn index(manifests: &[Value]) -> Value {
    json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests})
}

fn manifests(index: &Path) -> Result<Vec<Value>> {
    let reading = || format!("read {}", index.display());
    let json: Value =
        serde_json::from_slice(&fs::read(index).with_context(reading)?).with_context(reading)?;
    json["manifests"].as_array().cloned().with_context(reading)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_architectures_of_the_same_version_are_merged() {
        let dir = std::env::temp_dir().join(format!("flin-oci-{}", std::process::id()));
        let [(amd, amd_image), (arm, arm_image)] = ["amd64", "arm64"].map(|architecture| {
            let layout = Layout::create(dir.join(architecture)).unwrap();
            let mut image = layout.add_manifest(json!(architecture), json!({})).unwrap();
            image["platform"] = json!({"architecture": architecture});
            layout.tag(layout.add_index(&[image.clone()]).unwrap(), "1.0.0").unwrap();
            (layout, image)
        });

        assert!(amd.import(&arm.0, "2.0.0").is_err());
        assert_eq!(amd.import(&arm.0, "1.0.0").unwrap(), std::slice::from_ref(&arm_image));
        let blob = arm_image["digest"].as_str().unwrap().replace(':', "/");
        assert!(amd.0.join("blobs").join(blob).is_file());
        assert!(amd.add_index(&[amd_image.clone(), arm_image]).is_ok());
        assert!(amd.add_index(&[amd_image.clone(), amd_image]).is_err());
        fs::remove_dir_all(dir).unwrap();
    }
}
