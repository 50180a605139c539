//! One finding on the page of a campaign: its counterexample, what it needs, and its test file.

use crate::{
    explore::record::reported::Reported,
    report::{html::counterexample_with, link},
};
use maud::{Markup, html};

pub(super) fn finding(kind: &str, f: &Reported, facts: &[String]) -> Markup {
    html! {
        section.finding {
            h2 { (kind) " " (f.id) ": " (f.sighting.title) }
            p { (f.sighting.headline) }
            @if let Some(anomaly) = &f.sighting.example {
                // Without a file that fails, the timeline is all that the reader has.
                (counterexample_with(anomaly, f.reproduced.failures == 0))
            } @else if let Some(image) = &f.image {
                pre { (image.detail) }
            }
            @if let Some(image) = &f.image { (image.sequence()) }
            h3 { "Test file" }
            @for fact in facts { p.quiet { (fact) } }
            pre { (f.test) }
            p {
                a href=(f.test_file) { (f.test_file) }
                @if let Some(report) = &f.report_file { " · " a href=(report) { "report for maintainers" } }
                @if let Some(image) = &f.image {
                    @if let Some(live) = &image.live_test_file { " · " a href=(live) { "live test" } }
                    " · " a href={ (image.directory) "/" } { "image" }
                    " · " a href={ (image.directory) "/history.jsonl" } { "operations before the crash" }
                    " · " a href={ (image.directory) "/calls.txt" } { "calls before the crash" }
                }
                @if let Some(run) = link(f.run.as_deref()) { " · " a href=(run) { "report of this run" } }
                @if let Some(first) = link(f.first_run.as_deref()).filter(|_| f.first_run != f.run) {
                    " · " a href=(first) { "the run that found it" }
                }
            }
        }
    }
}
