//! The convergence workload.
//!
//! Writes and compare-and-sets over a few keys that stay, and reads of whatever the replica at hand
//! holds (mode `stale`). Every written value is used once in a run, so that a read names the very
//! write it saw. Operations: `read k` (stale), `write k v`, `cas k [expected new]`. A cas expects
//! the newest value that some client is known to have written or found; stale reads teach nothing.
//! Every key is sampled at every replica through the run, and after healing until all agree.
//!
//! Judged by `convergence`; and what claims linearizability, writes and compare-and-sets, by that
//! (model `cas-register`).

use crate::{Asker, Generator, Workload, WorkloadSpec, register::Operations};
use checkers::{ModelName, Op, ReadMode, Ret, Settings};
use rand::Rng;

/// The convergence workload.
#[derive(Debug)]
pub struct Convergence;

impl Workload for Convergence {
    fn name(&self) -> &'static str {
        "convergence"
    }

    fn doc(&self) -> &'static str {
        "write, compare-and-set and stale reads of every replica over a few fixed keys"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["convergence", "linearizable"]
    }

    fn settings(&self) -> Settings {
        Settings { model: Some(ModelName::CasRegister), ..Settings::default() }
    }

    fn mistake(&self, spec: &WorkloadSpec) -> Option<String> {
        let mode = spec.read_mode;
        (!matches!(mode, ReadMode::Default | ReadMode::Stale)).then(|| {
            format!("the `read-mode` of the workload convergence is stale, since it samples replicas; `{mode}` does not")
        })
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.operations()
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let spec = WorkloadSpec { ops_per_key: u32::MAX, read_mode: ReadMode::Stale, ..spec.clone() };
        Box::new(Sampled(Operations::new(&spec)))
    }
}

/// The operations of the register workload, with replicas that are watched.
struct Sampled(Operations);

impl Generator for Sampled {
    fn keys(&mut self) -> Option<&mut crate::Keys> {
        self.0.keys()
    }

    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        self.0.next(asker, rng)
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        self.0.completed(process, op, ret);
    }

    fn final_ops(&self) -> Vec<Op> {
        self.0.final_ops()
    }

    fn samples(&self) -> Vec<Op> {
        self.0.final_ops()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Key, Value};
    use rand::SeedableRng;
    use std::collections::BTreeSet;

    const ASKER: Asker<'_> = Asker { process: 0, node: "n1", due_ns: 0 };

    #[test]
    fn values_are_unique_and_every_key_is_sampled() {
        let spec = WorkloadSpec { name: "convergence".to_owned(), keys: 3, ..WorkloadSpec::default() };
        let mut generator = Convergence.generator(&spec);
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(5);
        let sampled: BTreeSet<Key> =
            generator.samples().iter().map(|op| op.key().cloned().unwrap()).collect();
        let (mut values, mut kinds) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..2000 {
            let op = generator.next(&ASKER, &mut rng);
            assert!(sampled.contains(op.key().unwrap()), "{op} is of a key that is not sampled");
            kinds.insert(op.f().to_owned());
            match op {
                Op::Read { mode, .. } => assert_eq!(mode, ReadMode::Stale),
                Op::Write { value, .. } | Op::Cas { new: value, .. } => assert!(values.insert(value)),
                other => panic!("{other}"),
            }
        }
        assert_eq!(kinds.len(), 3);
        assert!(kinds.iter().all(|kind| spec.ops().contains(&kind.as_str())));
    }

    #[test]
    fn a_stale_read_does_not_teach_what_a_cas_may_expect() {
        let mix = crate::Mix { read: 0, write: 0, cas: 1, delete: 0 };
        let mut generator = Convergence.generator(&WorkloadSpec { keys: 1, mix, ..WorkloadSpec::default() });
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let read = generator.samples().remove(0);
        generator.completed(0, &read, &Ret::Value(Value::Int(50)));
        let first = generator.next(&ASKER, &mut rng);
        assert!(matches!(&first, Op::Cas { expected: Value::Nil, .. }));
        generator.completed(0, &first, &Ret::Swapped { swapped: false, found: Some(Value::Int(77)) });
        assert!(matches!(generator.next(&ASKER, &mut rng), Op::Cas { expected: Value::Int(77), .. }));
    }
}
