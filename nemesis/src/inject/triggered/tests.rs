//! Triggered steps, carried out against a cluster whose file system calls are scripted.
