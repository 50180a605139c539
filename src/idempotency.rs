//! The idempotency key of the operation in progress.

use std::sync::Arc;

tokio::task_local! {
    static KEY: Arc<str>;
}

/// Inside [`Client::invoke`](crate::Client::invoke): the idempotency key of an operation that the test
/// declares `idempotent`. Every resend of that operation has the same key, and no other operation has it.
pub fn idempotency_key() -> Option<Arc<str>> {
    KEY.try_with(Arc::clone).ok()
}

/// A random UUID, which is what most services accept as a key.
pub(crate) fn fresh_key() -> Arc<str> {
    let hex = format!("{:032x}", rand::random::<u128>());
    format!("{}-{}-4{}-a{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]).into()
}

/// Runs one attempt of an operation under its key.
pub(crate) async fn with_key<T>(key: Arc<str>, attempt: impl Future<Output = T>) -> T {
    KEY.scope(key, attempt).await
}
