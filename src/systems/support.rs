//! Code that the clients of several systems share.

pub(crate) mod access;
pub(crate) mod authority;
pub(crate) mod encoding;
pub(crate) mod grpc;
pub(crate) mod http;
#[cfg(test)]
pub(crate) mod mock;
pub(crate) mod space;
pub(crate) mod tls;
pub(crate) mod versioned;

/// The innermost cause of an error.
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut last = error;
    while let Some(source) = last.source() {
        last = source;
    }
    last.to_string()
}

/// The task that drives a connection. Dropping it closes the connection, even with a request pending.
pub(crate) struct Driver(tokio::task::AbortHandle);

impl Driver {
    pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Self {
        Driver(tokio::spawn(task).abort_handle())
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.abort();
    }
}
