//! The seat-booking example.
