//! A program's parts with the methods that `a20c754` added to the public traits.

use tribunal::{
    Adapter, Asker, Client, Fault, FaultContext, FaultError, Generator, Model, Mop, Observation, Op, Ret,
    Session, Tribunal, async_trait, rand::Rng,
};

#[derive(Clone, Default)]
struct Shop {
    doubtful: u64,
}

impl Model for Shop {
    type State = ();

    fn name(&self) -> &str {
        "shop"
    }
    fn init(&self) {}
    fn step(&self, (): &(), _: &Op, _: Option<&Ret>) -> Option<()> {
        Some(())
    }
    fn caveat(&self) -> Option<String> {
        Some("it allows everything".to_owned())
    }
}

impl Generator for Shop {
    fn next(&mut self, _: &Asker<'_>, _: &mut dyn Rng) -> Op {
        Op::Txn { mops: Vec::<Mop>::new().into() }
    }
    fn final_ops(&self) -> Vec<Op> {
        Vec::new()
    }
    fn indeterminate(&mut self, op: &Op) {
        self.doubtful += u64::from([Op::READ_ONLY_TXN, Op::WRITING_TXN].contains(&op.class()));
    }
}

#[async_trait]
impl Adapter for Shop {
    fn name(&self) -> &str {
        "shop"
    }
    fn operations(&self) -> &[&str] {
        &["txn"]
    }
    async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
        Err("the shop is closed".to_owned())
    }
    fn capabilities(&self) -> hosts::capabilities::Capabilities<'_> {
        Default::default()
    }
}

#[async_trait]
impl Fault for Shop {
    fn name(&self) -> &str {
        "burn-receipts"
    }
    fn is_reversible(&self) -> bool {
        false
    }
    async fn inject(&self, _: &FaultContext) -> Result<(), FaultError> {
        Ok(())
    }
    async fn observe(&self, _: &FaultContext) -> Result<Observation, FaultError> {
        Ok(Observation::new(true, "ashes"))
    }
    async fn heal(&self, _: &FaultContext) -> Result<(), FaultError> {
        Ok(())
    }
}

#[test]
fn the_parts_can_be_registered_and_called() {
    let mut shop = Shop::default();
    let _ = Tribunal::new().adapter(shop.clone()).model(shop.clone()).fault(shop.clone());
    shop.indeterminate(&Op::Txn { mops: Vec::new().into() });
    assert!(shop.doubtful == 1 && shop.caveat().is_some() && !shop.is_reversible());
}
