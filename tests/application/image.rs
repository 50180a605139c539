//! Images of the examples, made without a registry.

use std::process::Command;

/// Removes an image.
pub(crate) struct Image(pub(crate) String);

impl Image {
    /// Builds that of an example.
    pub(crate) fn of(example: &str) -> Image {
        let image = Image(format!("tribunal-test-{example}:{}", std::process::id()));
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/application/image.sh");
        let output = Command::new(script).args([&image.0, example]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        image
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["image", "rm", "--force", &self.0]).output();
    }
}
