//! Tests a booking service on a real Redis. Needs `redis-server` on the `PATH`.

mod fault;
mod service;
mod workload;

use tribunal::Tribunal;

/// The tester with all parts of this crate.
pub fn tester() -> Tribunal {
    Tribunal::new()
        .system(service::Booking { ignore_errors: false })
        .workload(workload::Seats::new(6))
        .model(workload::Seat)
        .checker(workload::SoldOnce)
        .fault(fault::OutOfMemory)
}
