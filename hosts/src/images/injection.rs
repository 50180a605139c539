//! Gives a traced call the I/O error that the observer has chosen, or its result on a full disk.

use super::{entered::Entered, recorder::State};
use crate::{agent::clock::sys, trap::errors};
use nemesis::{FullDisk, IoError};

impl State {
    /// Returns the result that the listed call gets instead of being carried out, if any.
    pub(super) fn inject(&mut self, call: &Entered, listed: usize) -> Option<i64> {
        let State { observer: Some(observer), calls, watches, error: None, .. } = self else { return None };
        let (record, syscall, arguments) = (&mut calls[listed], call.syscall()?, &call.arguments);
        let space = &watches[record.watch].space;
        if !observer.keeps_disk_full() {
            space.free();
        }
        let mut injected = None;
        observer.inject(record, &mut |error| {
            errors::is_possible(arguments, syscall, error, space) && {
                injected = errors::inject(arguments, syscall, error, space).map(|result| (error, result));
                injected.is_some() || error == IoError::DiskStaysFull
            }
        });
        let (error, result) =
            injected.or_else(|| Some((IoError::DiskStaysFull, space.intercept(arguments, syscall)?)))?;
        sys::skip_call(arguments.thread as i32, result).ok()?;
        record.error = Some(match error {
            IoError::DiskStaysFull if result < 0 => IoError::DiskFull,
            IoError::DiskStaysFull => IoError::ShortWrite,
            error => error,
        });
        Some(result)
    }
}
