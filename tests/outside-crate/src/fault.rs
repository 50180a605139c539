//! A fault: Redis is out of memory, and refuses writes.

use crate::service::Redis;
use tribunal::{Fault, FaultContext, FaultError, Observation, async_trait};

pub struct OutOfMemory;

async fn limit_memory(context: &FaultContext, bytes: u32) -> Result<(), FaultError> {
    let reply = Redis::once(&context.targets[0], &format!("CONFIG SET maxmemory {bytes}")).await?;
    if reply == "+OK" { Ok(()) } else { Err(reply.into()) }
}

#[async_trait]
impl Fault for OutOfMemory {
    fn name(&self) -> &str {
        "out-of-memory"
    }
    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError> {
        limit_memory(context, 1).await
    }
    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError> {
        let reply = Redis::once(&context.targets[0], "SET probe 1").await?;
        Ok(Observation::new(reply.starts_with("-OOM"), reply))
    }
    async fn heal(&self, context: &FaultContext) -> Result<(), FaultError> {
        limit_memory(context, 0).await
    }
}
