//! The reads and writes of an operation on registers, lists and sets. Pure.

use checkers::{Key, Mop, Op, Ret, Value};

pub(crate) enum Access {
    Set(Value),
    Add(Value),
    Read(Value),
}

/// What an operation does to each key. Without `ret` it may have happened.
pub(crate) fn accesses(op: &Op, ret: Option<&Ret>) -> Vec<(Key, Access)> {
    let mut found = if let Some(Ret::Txn(found)) = ret { found.iter() } else { [].iter() };
    let of_step = |mop: &Mop| match mop {
        Mop::Read { key } => Some((key.clone(), Access::Read(found.next()?.clone()))),
        Mop::Write { key, value } => Some((key.clone(), Access::Set(value.clone()))),
        Mop::Append { key, value } => Some((key.clone(), Access::Add(value.clone()))),
    };
    let (key, access) = match (op, ret) {
        (Op::Txn { mops }, _) => return mops.iter().filter_map(of_step).collect(),
        (Op::Read { key, .. }, Some(Ret::Value(value))) => (key, Access::Read(value.clone())),
        (Op::Write { key, value }, _) => (key, Access::Set(value.clone())),
        (Op::Cas { key, new, .. }, None | Some(Ret::Swapped { swapped: true, .. })) => {
            (key, Access::Set(new.clone()))
        }
        (Op::Delete { key }, _) => (key, Access::Set(Value::Nil)),
        (Op::Append { key, value } | Op::Add { key, value }, _) => (key, Access::Add(value.clone())),
        _ => return Vec::new(),
    };
    vec![(key.clone(), access)]
}
