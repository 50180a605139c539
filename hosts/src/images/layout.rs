//! The names, kinds and permissions of an image's entries, kept beside its files. Pure.
//!
//! Git and the artifacts of CI systems keep the contents of files, but lose empty directories, links, special
//! files or permissions. The layout puts those back when the image is read.

use super::{
    disk::Attributes,
    image::{Body, Image, Item},
};
use anyhow::{Context, Result, bail, ensure};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    ffi::OsString,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{Component, Path, PathBuf},
};

/// The bits of a mode that say what kind of file it is, and those of a named pipe and of a socket.
const TYPE: u32 = 0o170_000;
const SPECIAL_TYPES: [u32; 2] = [0o010_000, 0o140_000];
/// A layout may come from anywhere, so it makes no program run as another user.
const SET_ID: u32 = 0o6000;

/// All of an image but the contents of its files. Parents come first.
#[derive(Serialize, Deserialize)]
pub struct Layout(Vec<Entry>);

/// Paths are percent-encoded, since they need not be UTF-8.
#[derive(Serialize, Deserialize)]
struct Entry {
    path: String,
    kind: Kind,
    mode: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Directory,
    File,
    HardLink(String),
    SymbolicLink(String),
    Special,
}

fn encode(path: &Path) -> String {
    const ENCODED: &AsciiSet = &CONTROLS.add(b'%');
    percent_encode(path.as_os_str().as_bytes(), ENCODED).to_string()
}

fn decode(text: &str) -> PathBuf {
    OsString::from_vec(percent_decode_str(text).collect()).into()
}

impl Image {
    /// Its layout.
    pub fn layout(&self) -> Layout {
        let entry = |item: &Item| {
            let kind = match &item.body {
                Body::Directory => Kind::Directory,
                Body::File(_) => Kind::File,
                Body::HardLink(first) => Kind::HardLink(encode(first)),
                Body::SymbolicLink(target) => Kind::SymbolicLink(encode(target)),
                Body::Special => Kind::Special,
            };
            Entry { path: encode(&item.path), kind, mode: item.attributes.mode }
        };
        Layout(self.items.iter().map(entry).collect())
    }

    /// The image that has this one's file contents in a layout. Entries that the layout lacks are kept, so
    /// that the digest tells of them.
    ///
    /// # Errors
    /// If a file is missing, or an entry would lie outside the nodes' directories.
    pub fn with_layout(&self, layout: &Layout) -> Result<Image> {
        let found: BTreeMap<&Path, &Item> = self.items.iter().map(|item| (&*item.path, item)).collect();
        let (mut image, mut places) = (Image::default(), BTreeMap::<PathBuf, usize>::new());
        for Entry { path: name, kind, mode } in &layout.0 {
            let path = decode(name);
            let placed = |path: &Path| places.get(path).map(|at| &image.items[*at]);
            let parent =
                path.parent().and_then(placed).filter(|parent| matches!(parent.body, Body::Directory));
            let is_node = path.components().count() == 1 && found.contains_key(&*path);
            let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
            ensure!(is_plain && (is_node || parent.is_some()), "{name} is in no directory of the image");
            ensure!(placed(&path).is_none(), "{name} is listed twice");
            let own = found.get(&*path).copied();
            let body = match kind {
                Kind::Directory => Body::Directory,
                Kind::File => {
                    let first = own.and_then(|item| match &item.body {
                        Body::HardLink(first) => found.get(&**first).copied(),
                        _ => own,
                    });
                    let file =
                        first.map(|item| item.body.clone()).filter(|body| matches!(body, Body::File(_)));
                    file.with_context(|| format!("the file {name} is missing"))?
                }
                Kind::HardLink(first) if placed(&decode(first)).is_some() => Body::HardLink(decode(first)),
                Kind::SymbolicLink(target) => Body::SymbolicLink(decode(target)),
                Kind::Special if SPECIAL_TYPES.contains(&(mode & TYPE)) => Body::Special,
                Kind::HardLink(_) | Kind::Special => bail!("{name} cannot be restored"),
            };
            let base = own.or(parent).expect("a node's directory is found").attributes;
            let attributes = Attributes { mode: mode & (!SET_ID | base.mode), ..base };
            places.insert(path.clone(), image.items.len());
            image.items.push(Item { path, body, attributes, inode: None });
        }
        // An archiver may have replaced a symbolic link with a copy of the directory that it leads to.
        let is_link = |path: &Path| {
            places.get(path).is_some_and(|at| matches!(image.items[*at].body, Body::SymbolicLink(_)))
        };
        let is_extra = |item: &&Item| !places.contains_key(&item.path) && !item.path.ancestors().any(is_link);
        let extra: Vec<Item> = self.items.iter().filter(is_extra).cloned().collect();
        image.items.extend(extra);
        Ok(image)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::{fs, os::unix::fs::MetadataExt, process::Command};

    fn shell(directory: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(directory).status().unwrap().success());
    }

    fn read(directory: &Path) -> Image {
        Image::read(directory, &["n1".into(), "n2".into()]).unwrap()
    }

    #[test]
    fn an_image_of_which_only_the_files_are_left_is_restored() {
        let [stored, restored] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let tree = "mkdir -p n2 n1/empty/inner n1/v1; cd n1; echo a > v1/a; ln v1/a 'b%20'; ln -s v1 current; mkfifo pipe";
        shell(stored.path(), &format!("{tree}; chmod 700 ."));
        let image = read(stored.path());
        let layout = serde_json::from_value(json!(image.layout())).unwrap();
        let archived =
            "rmdir n2; cd n1; rm -r empty pipe current v1/a; cp 'b%20' v1/a; cp -R v1 current; chmod 755 .";
        shell(stored.path(), archived);
        assert_ne!(read(stored.path()).digest(), image.digest());
        read(stored.path()).with_layout(&layout).unwrap().write(restored.path()).unwrap();
        #[cfg(target_os = "linux")]
        assert_eq!(read(restored.path()).digest(), image.digest());
        assert_eq!(fs::metadata(restored.path().join("n1")).unwrap().mode() & 0o777, 0o700);
        for change in ["touch n1/new", "rm n1/new; echo b > n1/b%20"] {
            shell(stored.path(), change);
            assert_ne!(
                read(stored.path()).with_layout(&layout).unwrap().digest(),
                image.digest(),
                "{change}"
            );
        }
    }

    #[test]
    fn a_layout_cannot_lead_out_of_the_image() {
        let empty = read(tempfile::tempdir().unwrap().path());
        let entry = |path: &str, kind| json!({"path": path, "kind": kind, "mode": 0o060_777});
        let directory = |path| entry(path, json!("directory"));
        for last in [
            directory("/a"),
            directory("n1/.."),
            directory("n3"),
            directory("n1/link/a"),
            directory("n1/link"),
            entry("n1/a", json!({"hard-link": "../a"})),
            entry("n1/a", json!("special")),
            entry("n1/a", json!("file")),
        ] {
            let entries = json!([directory("n1"), entry("n1/link", json!({"symbolic-link": ".."})), last]);
            assert!(empty.with_layout(&serde_json::from_value(entries).unwrap()).is_err(), "{last}");
        }
    }
}
