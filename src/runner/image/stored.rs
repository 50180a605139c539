//! A crash image as a directory: `image.json`, `layout.json`, `history.jsonl` and `data/NODE/`.

use super::{CrashImage, Manifest};
use anyhow::{Context, Result, bail};
use checkers::{Header, jsonl};
use hosts::images::{Image, Layout};
use nemesis::NodeName;
use std::{
    fs::{self, File},
    io::{BufReader, ErrorKind},
    path::Path,
};

const SCHEMA: u32 = 1;
const MANIFEST: &str = "image.json";
/// Missing in masked images, and in those of earlier releases.
const LAYOUT: &str = "layout.json";
const HISTORY: &str = "history.jsonl";
const DATA: &str = "data";

impl CrashImage {
    /// Writes it to a new directory.
    pub(crate) fn save(&self, directory: &Path, started: String) -> Result<()> {
        let Manifest { run, seed, nodes, .. } = &self.manifest;
        let data = directory.join(DATA);
        fs::create_dir_all(&data).with_context(|| format!("cannot create {}", data.display()))?;
        self.files.write(&data)?;
        write(&directory.join(LAYOUT), &serde_json::to_vec(&self.files.layout())?)?;
        let mut history = Vec::new();
        jsonl::write_header(&mut history, &Header::new(run.clone(), *seed, started, nodes.clone()))?;
        self.history.iter().try_for_each(|event| jsonl::write_event(&mut history, event))?;
        write(&directory.join(HISTORY), &history)?;
        self.manifest.save(directory)
    }

    /// Overwrites the secrets in its saved files. Returns whether there were any.
    pub(crate) fn mask_saved(&self, directory: &Path) -> Result<bool> {
        if let Some(error) = hosts::secrets::scrub_data(&directory.join(DATA)).pop() {
            bail!(error);
        }
        let is_masked = self.manifest.read_files(directory)?.digest() != self.files.digest();
        if is_masked {
            // It has the names as they were.
            let layout = directory.join(LAYOUT);
            fs::remove_file(&layout).with_context(|| format!("cannot delete {}", layout.display()))?;
        }
        Ok(is_masked)
    }

    pub(crate) fn load(directory: &Path) -> Result<CrashImage> {
        let open = |name: &str| {
            let path = directory.join(name);
            File::open(&path).map(BufReader::new).with_context(|| format!("cannot read {}", path.display()))
        };
        let within = |name: &str| format!("in {}", directory.join(name).display());
        let json: serde_json::Value =
            serde_json::from_reader(open(MANIFEST)?).with_context(|| within(MANIFEST))?;
        if json["schema"] != SCHEMA {
            bail!("{}: the schema is {}, and this version reads {SCHEMA}", within(MANIFEST), json["schema"]);
        }
        let manifest: Manifest = serde_json::from_value(json).with_context(|| within(MANIFEST))?;
        let events = jsonl::read(open(HISTORY)?).with_context(|| within(HISTORY))?.events;
        if events.len() != manifest.events {
            bail!("{}: there are {} of {} events", within(HISTORY), events.len(), manifest.events);
        }
        let mut files = manifest.read_files(directory)?;
        match fs::read(directory.join(LAYOUT)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            read => {
                let layout: Layout = serde_json::from_slice(&read.with_context(|| within(LAYOUT))?)
                    .with_context(|| within(LAYOUT))?;
                files = files.with_layout(&layout).with_context(|| within(LAYOUT))?;
            }
        }
        if manifest.crashes.is_empty() || !manifest.is_masked && hex(&files) != manifest.digest {
            bail!(
                "the files in {} are not those that were recorded; copy all of an image, with its hidden \
                 files, links and empty directories, and start the system only on a copy",
                directory.display()
            );
        }
        Ok(CrashImage { files, history: (0..events.len()).map(|at| events.get(at)).collect(), manifest })
    }

    /// Adds what [`CrashImage::load`] verifies.
    pub(crate) fn sealed(mut self) -> CrashImage {
        (self.manifest.schema, self.manifest.events) = (SCHEMA, self.history.len());
        self.manifest.digest = hex(&self.files);
        self
    }
}

impl Manifest {
    pub(crate) fn save(&self, directory: &Path) -> Result<()> {
        write(&directory.join(MANIFEST), &serde_json::to_vec(self)?)
    }

    fn read_files(&self, directory: &Path) -> Result<Image> {
        let nodes: Vec<NodeName> = self.nodes.iter().map(|node| node.as_str().into()).collect();
        Image::read(&directory.join(DATA), &nodes)
    }
}

fn hex(files: &Image) -> String {
    files.digest().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}
