//! `load.retries` for systems that cannot tell a retry from a new request.
//!
//! Only an operation that definitely did not happen is sent again, so none takes effect twice. It
//! stays on its connection, to which session guarantees and locks may be tied.

use super::{Session, attempts::PAUSE};
use crate::time;
use async_trait::async_trait;
use checkers::Op;
use std::time::Duration;
use workloads::{Client, Outcome};

const LONGEST_PAUSE: Duration = Duration::from_millis(160);

struct Retrying {
    client: Box<dyn Client>,
    retries: u32,
    op_timeout: Duration,
}

/// The client with the retries that its session asks for.
pub(crate) fn wrap(client: Box<dyn Client>, session: &Session) -> Box<dyn Client> {
    match session.retries {
        0 => client,
        retries => Box::new(Retrying { client, retries, op_timeout: session.op_timeout }),
    }
}

#[async_trait]
impl Client for Retrying {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let (start, mut pause) = (time::now(), PAUSE);
        for _ in 0..self.retries {
            let outcome = self.client.invoke(op).await;
            // An attempt that the deadline cuts off would turn a failure into an unknown outcome.
            let late = Duration::from_nanos(time::now() - start) + pause > self.op_timeout / 2;
            if late || !matches!(outcome, Outcome::Fail(_)) {
                return outcome;
            }
            time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
        self.client.invoke(op).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::Ret;

    struct Scripted(std::vec::IntoIter<Outcome>);

    #[async_trait]
    impl Client for Scripted {
        async fn invoke(&mut self, _: &Op) -> Outcome {
            self.0.next().unwrap()
        }
    }

    #[tokio::test]
    async fn only_definite_failures_are_retried_and_only_while_there_is_time() {
        let (ok, info) = (|| Outcome::ok(Ret::Done), || Outcome::Info("lost".into()));
        let fail = |n: u8| Outcome::Fail(n.to_string());
        for (script, timeout_ms, expected) in [
            (vec![fail(1), fail(2), ok()], 60_000, ok()),
            (vec![fail(1), fail(2), fail(3), ok()], 60_000, fail(3)),
            (vec![info(), ok()], 60_000, info()),
            (vec![fail(1), info(), ok()], 60_000, info()),
            (vec![fail(1), ok()], 10, fail(1)),
        ] {
            let client = Box::new(Scripted(script.into_iter()));
            let mut client = Retrying { client, retries: 2, op_timeout: Duration::from_millis(timeout_ms) };
            assert_eq!(client.invoke(&Op::Delete { key: 1.into() }).await, expected);
        }
    }
}
