//! Loads the user's project, and decides whether it can run as a private copy.

use super::{
    Options,
    host::Host,
    private::{self, Private, Request},
    review::Review,
    source::{Source, USUAL_NAMES},
    survey,
};
use crate::{
    Blueprint,
    docker::{OWNER, RUN, engine},
    owner::Owner,
};
use anyhow::Result;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Stands for the run where a project is only looked at.
const NO_RUN: &str = "services";

pub(crate) struct Project {
    pub(crate) resolved: Value,
    pub(super) host: Host,
    run: String,
    options: Options,
}

impl Project {
    /// Fails with a [`Refusal`](super::Refusal) if the run would share something without consent.
    pub(crate) async fn accepted(file: &Path, around: &Blueprint) -> Result<Project> {
        let source = Source::of(file).await?;
        let mut project =
            Project::new(&source, source.resolve(&around.run).await?, &around.run, &around.compose)?;
        project.host.ask_engine(&project.resolved).await.map_err(anyhow::Error::msg)?;
        Ok(tokio::task::spawn_blocking(|| project.review().accepted().map(|()| project)).await??)
    }

    fn new(source: &Source, resolved: Value, run: &str, options: &Options) -> Result<Project> {
        Ok(Project {
            host: Host::of(&resolved, source, options)?,
            resolved,
            run: run.to_owned(),
            options: options.clone(),
        })
    }

    pub(super) fn labels(&self) -> Value {
        json!({RUN: self.run, OWNER: Owner::this().to_string()})
    }

    /// See [`Request`] for the arguments.
    pub(super) fn private(&self, fixed: &[String], copies_at: &Path) -> Private {
        let request =
            Request { run: &self.run, labels: &self.labels(), options: &self.options, fixed, copies_at };
        private::project(&self.resolved, request, &self.host)
    }

    fn review(&self) -> Review {
        let mut private = self.private(&[], Path::new("/"));
        survey::check(&mut private, &self.host, self.options.copy_limit_mb());
        private.review
    }
}

/// What a run would make of a Compose file now. Without an engine, no conflict with a container is found.
///
/// # Errors
/// If Compose is missing or refuses the file.
#[doc(hidden)]
pub fn review(file: &Path, options: &Options) -> Result<Review, String> {
    let (source, resolved) = read(file)?;
    block_on(async {
        let mut project = Project::new(&source, resolved, NO_RUN, options)?;
        if engine::answers().await.is_ok() {
            project.host.ask_engine(&project.resolved).await.map_err(anyhow::Error::msg)?;
        }
        Ok(project.review())
    })
}

/// The first file that `docker compose up` would read in the working directory.
///
/// # Errors
/// If Compose cannot read `.env`.
#[doc(hidden)]
pub fn default_file() -> Result<Option<PathBuf>, String> {
    let named = block_on(async { Source::named_in(&std::env::current_dir()?).await })?;
    Ok(named.files.into_iter().chain(USUAL_NAMES.iter().map(PathBuf::from).filter(|it| it.is_file())).next())
}

/// All the files of the project that `file` belongs to.
#[doc(hidden)]
pub fn applied_files(file: &Path) -> Vec<PathBuf> {
    read(file).map_or_else(|_| super::files(file), |(source, _)| source.files)
}

/// A project as Compose resolves it. Each file is resolved once.
pub(crate) fn read(file: &Path) -> Result<(Source, Value), String> {
    static KNOWN: Mutex<BTreeMap<PathBuf, (Source, Value)>> = Mutex::new(BTreeMap::new());
    if let Some(known) = KNOWN.lock().get(file) {
        return Ok(known.clone());
    }
    let source = block_on(Source::of(file))?;
    let resolved = block_on(source.resolve(NO_RUN))?;
    Ok(KNOWN.lock().entry(file.to_owned()).or_insert((source, resolved)).clone())
}

/// The caller may or may not be inside a runtime.
fn block_on<T: Send>(work: impl Future<Output = Result<T>> + Send) -> Result<T, String> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work);
    let result = std::thread::scope(|scope| scope.spawn(run).join().expect("it does not panic"));
    result.map_err(|error| format!("{error:#}"))
}
