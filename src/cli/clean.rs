//! `tribunal clean`: removes what dead runs have left.

use super::{Failure, OrArguments, kubernetes::Namespace, runtime};
use crate::exit;
use hosts::clean;

/// Says what to remove.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Remove this run, even if its tester is still running or cannot be checked from here
    #[arg(long, value_name = "RUN")]
    run: Option<String>,
    /// Also remove the cached node images
    #[arg(long, conflicts_with = "context")]
    images: bool,
    /// List the leftovers and remove nothing
    #[arg(long, conflicts_with = "images")]
    dry_run: bool,
    #[command(flatten)]
    namespace: Namespace,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let kubectl = args.namespace.kubectl().or_arguments()?;
    runtime()?.block_on(async {
        let mut done = match &kubectl {
            Some(kubectl) => {
                hosts::kubernetes::clean::clean(kubectl, args.run.as_deref(), args.dry_run).await
            }
            None => clean::clean(args.run.as_deref(), args.dry_run).await,
        };
        if args.images {
            let images = clean::images().await;
            done.removed.extend(images.removed);
            done.failed.extend(images.failed);
        }
        for thing in &done.removed {
            outln!("removed {thing}");
        }
        for thing in &done.left {
            outln!("left {thing}");
        }
        for thing in &done.failed {
            errln!("error: {thing}");
        }
        for place in &done.unseen {
            errln!("warning: {place}");
        }
        if done.removed.is_empty() && done.left.is_empty() && done.failed.is_empty() {
            let where_seen =
                if done.unseen.is_empty() { "" } else { " in the places that could be inspected" };
            outln!("no leftovers found{where_seen}");
        }
        Ok(if done.failed.is_empty() { exit::VALID } else { exit::FAILED })
    })
}
