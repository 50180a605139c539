//! Reads a run's history one operation at a time, in memory that does not grow with it.

use anyhow::{Context, Result};
use checkers::{Event, Kind, Meta, OpOutcome, Operation, Process, Ret, jsonl::Reader};
use rustc_hash::FxHashMap;
use std::{collections::VecDeque, fs::File, io::BufReader, path::Path};

/// The events of a history file.
pub(super) fn events(path: &Path) -> Result<Reader<BufReader<File>>> {
    let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    Reader::new(BufReader::with_capacity(1 << 16, file)).with_context(|| format!("in {}", path.display()))
}

/// The operations of a history that the tester recorded, in the order of their invocations.
pub(crate) struct Stream {
    /// `None` at the end.
    reader: Option<Reader<BufReader<File>>>,
    /// From the oldest operation that is still open on.
    waiting: VecDeque<Operation>,
    /// The id of each process's open operation.
    open: FxHashMap<u64, usize>,
    invoked: usize,
    error: Option<anyhow::Error>,
}

impl Stream {
    pub(crate) fn open(path: &Path) -> Result<Stream> {
        let (waiting, open) = Default::default();
        Ok(Stream { reader: Some(events(path)?), waiting, open, invoked: 0, error: None })
    }

    /// The error that ended the stream early, if any.
    pub(crate) fn finish(self) -> Result<()> {
        self.error.map_or(Ok(()), |error| Err(error.context("the recorded history is malformed")))
    }

    fn see(&mut self, event: Event) {
        let Process::Client(process) = event.process else { return };
        let (index, time, kind, op, ret, meta) =
            (event.index, event.time, event.kind, event.op, event.ret, event.meta);
        if kind == Kind::Invoke {
            let (id, outcome, call, call_index) = (self.invoked, OpOutcome::Info, time, index);
            self.open.insert(process, id);
            self.invoked += 1;
            let open =
                Operation { id, process, op, outcome, call, ret: None, call_index, ret_index: None, meta };
            return self.waiting.push_back(open);
        }
        let Some(id) = self.open.remove(&process) else { return };
        let oldest = self.invoked - self.waiting.len();
        let operation = &mut self.waiting[id - oldest];
        (operation.outcome, operation.ret) = match kind {
            Kind::Ok => (OpOutcome::Ok(ret.unwrap_or(Ret::Done)), Some(time)),
            Kind::Fail => (OpOutcome::Fail, Some(time)),
            _ => (OpOutcome::Info, None),
        };
        operation.ret_index = Some(index);
        let Meta { node, intended, phase, .. } = std::mem::take(&mut operation.meta);
        operation.meta = Meta { node: node.or(meta.node), intended, phase: meta.phase.or(phase), ..meta };
    }
}

impl Iterator for Stream {
    type Item = Operation;

    fn next(&mut self) -> Option<Operation> {
        while self.waiting.front().is_none_or(|oldest| oldest.ret_index.is_none()) {
            match self.reader.as_mut().map(Reader::next) {
                Some(Ok(Some(event))) => self.see(event),
                Some(Ok(None)) => self.reader = None,
                Some(Err(error)) => (self.reader, self.error) = (None, Some(error.into())),
                None => break,
            }
        }
        self.waiting.pop_front()
    }
}
