//! The oracles and long simulations, which the stage `campaigns` of `.ci/run` runs.

mod agreement;
mod hostile;
mod scale;
#[allow(dead_code)]
mod simulate;
mod simulator;
mod transactions_oracle;
mod transactions_simulated;
