//! The states of the saved findings, with which each report begins.

use crate::{
    explore::conclude::saved::{SavedState, State},
    report::{columns::paragraph, markdown::escaped},
};
use maud::{Markup, html};

pub(crate) fn text(all: &[SavedState]) -> String {
    let line = |it: &SavedState| {
        let number = it.finding.map(|id| format!(" (finding {id})")).unwrap_or_default();
        let head =
            hosts::console::plain(&format!("  {:<14}{}{number}", it.state.name(), it.name)).into_owned();
        let indent = " ".repeat(16);
        format!("{head}\n{}", paragraph(&hosts::console::plain(&it.detail), &indent, &indent))
    };
    all.iter().map(line).collect()
}

pub(crate) fn markdown(all: &[SavedState]) -> String {
    let cell = |text: &str| escaped(&text.replace('\n', " "));
    let row =
        |it: &SavedState| format!("| {} | {} | {} |\n", it.state.name(), cell(&it.name), cell(&it.detail));
    let rows: String = all.iter().map(row).collect();
    if all.is_empty() { rows } else { format!("| State | Finding | Evidence |\n|---|---|---|\n{rows}") }
}

pub(super) fn page(all: &[SavedState]) -> Markup {
    let class = |state| match state {
        State::New | State::StillFailing => "invalid",
        State::Undecided => "unknown",
        State::Fixed => "valid",
        State::Known | State::Expired => "quiet",
    };
    html! {
        @if !all.is_empty() {
            table.rows {
                thead { tr { @for title in ["state", "finding", "evidence"] { th { (title) } } } }
                tbody {
                    @for it in all {
                        tr {
                            td style="white-space: nowrap" { span class=(class(it.state)) { (it.state.name()) } }
                            td data-title="finding" { (it.name) }
                            td data-title="evidence" { (it.detail) }
                        }
                    }
                }
            }
        }
    }
}

/// The states of several shards, each of which has replayed every finding. The gravest one counts.
pub(crate) fn merged(mut all: Vec<SavedState>) -> Vec<SavedState> {
    all.sort_by(|a, b| (a.state, &a.name).cmp(&(b.state, &b.name)));
    let mut seen = std::collections::BTreeSet::new();
    all.retain(|it| seen.insert(it.name.clone()));
    all.into_iter().map(|it| SavedState { finding: None, ..it }).collect()
}
