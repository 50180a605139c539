//! Changes the keys of operations on their way to the system.

use async_trait::async_trait;
use checkers::{Key, Mop, Op};
use workloads::{Client, Outcome};

/// A client that puts a prefix before every key. The history keeps the keys as they are.
pub(super) struct Prefixed {
    pub(super) client: Box<dyn Client>,
    pub(super) prefix: String,
}

#[async_trait]
impl Client for Prefixed {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let op = with_keys(op.clone(), |key| *key = format!("{}{key}", self.prefix).into());
        self.client.invoke(&op).await
    }
}

/// The operation with each of its keys changed.
pub(crate) fn with_keys(mut op: Op, change: impl Fn(&mut Key)) -> Op {
    match &mut op {
        Op::Read { key, .. }
        | Op::Write { key, .. }
        | Op::Cas { key, .. }
        | Op::Append { key, .. }
        | Op::Delete { key }
        | Op::Add { key, .. }
        | Op::Enqueue { key, .. }
        | Op::Dequeue { key }
        | Op::Remove { key, .. }
        | Op::Contains { key, .. }
        | Op::Drain { key }
        | Op::Push { key, .. }
        | Op::Pop { key }
        | Op::Acquire { key, .. }
        | Op::Release { key, .. }
        | Op::Generate { key } => change(key),
        Op::Custom { key, .. } => key.iter_mut().for_each(change),
        Op::Transfer { from, to, .. } => [from, to].into_iter().for_each(change),
        Op::Txn { mops } => {
            for Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } in
                std::sync::Arc::make_mut(mops)
            {
                change(key);
            }
        }
    }
    op
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Echo;

    #[async_trait]
    impl Client for Echo {
        async fn invoke(&mut self, op: &Op) -> Outcome {
            Outcome::Fail(op.to_string())
        }
    }

    #[tokio::test]
    async fn every_key_of_an_operation_gets_the_prefix() {
        let mut client = Prefixed { client: Box::new(Echo), prefix: "p:".to_owned() };
        let transfer = |from: Key, to: Key| Op::Transfer { from, to, amount: 3 };
        let expected = transfer("p:1".to_owned().into(), "p:2".to_owned().into());
        assert_eq!(client.invoke(&transfer(1.into(), 2.into())).await, Outcome::Fail(expected.to_string()));
    }
}
