//! Pure functions of the ledger. `standing` decides what each failure proves, `excuses` which executions may lack
//! a verdict, `evidence` which requirements are met, and `verdict` combines them.
//! The other parts derive the fields of the [`summary`].

mod coverage;
pub(super) mod evidence;
pub(super) mod excuses;
pub(super) mod images;
pub(super) mod io_errors;
mod listing;
pub(super) mod log;
mod luck;
mod not_tried;
pub(super) mod outages;
mod role_traffic;
pub(super) mod saved;
mod saved_list;
pub(super) mod standing;
pub(super) mod states;
pub(super) mod summary;
pub(super) mod verdict;
mod warnings;
