//! The standard input and output of a client program: one line in, one line out.
//!
//! Responses carry no reference to their request. After a program has printed one too many, each later
//! response goes to the wrong operation, and a checker would blame the system. So a response that nothing
//! asked for is looked for before each request, and again when the program's input has been closed.

use crate::expression::excerpt;
use futures_util::FutureExt;
use parking_lot::Mutex;
use serde_json::Value as Json;
use std::{
    io,
    process::Child,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{ChildStdin, ChildStdout},
    runtime::Handle,
    task::JoinSet,
    time::timeout,
};

/// In bytes, as for an HTTP response.
pub(super) const LONGEST_LINE: u64 = 16 << 20;
/// How long a program whose input is closed may go on printing.
const LAST_OUTPUT: Duration = Duration::from_millis(500);

/// The first surplus response of any client program of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Surplus {
    first: Arc<OnceLock<String>>,
    /// The programs whose last output is still being read.
    ending: Arc<Mutex<JoinSet<()>>>,
}

impl Surplus {
    pub(super) fn note(&self, why: String) {
        self.first.get_or_init(|| why);
    }

    pub(super) async fn found(&self) -> Option<String> {
        let ending = std::mem::take(&mut *self.ending.lock());
        ending.join_all().await;
        self.first.get().cloned()
    }
}

pub(super) struct Pipes {
    into: ChildStdin,
    /// Taken only when this is dropped.
    output: Option<Output>,
    /// Whether a request has not been answered.
    waiting: bool,
}

/// A process, which is killed when this is dropped.
struct Output {
    process: Child,
    command: String,
    from: BufReader<ChildStdout>,
    surplus: Surplus,
}

impl Pipes {
    /// The input and output of `process` must be piped.
    pub(super) fn new(mut process: Child, command: String, surplus: Surplus) -> io::Result<Pipes> {
        let into = ChildStdin::from_std(process.stdin.take().expect("it is piped"))?;
        let from = BufReader::new(ChildStdout::from_std(process.stdout.take().expect("it is piped"))?);
        Ok(Pipes { into, output: Some(Output { process, command, from, surplus }), waiting: false })
    }

    /// The response, as it was printed and as JSON.
    pub(super) async fn exchange(
        &mut self,
        request: &Json,
    ) -> Result<(String, Result<Json, String>), String> {
        let output = self.output.as_mut().ok_or("the client ended")?;
        self.waiting = true;
        if output
            .from
            .fill_buf()
            .now_or_never()
            .is_some_and(|pending| pending.is_ok_and(|bytes| !bytes.is_empty()))
        {
            let line = output.line().await?;
            output.unasked(&line);
            return Err(format!("the client printed `{}` without being asked", shown(&line)));
        }
        let sent = self.into.write_all(format!("{request}\n").as_bytes()).await;
        sent.map_err(|error| format!("the client ended: {error}"))?;
        let line = output.line().await?;
        let json = serde_json::from_str(&line)
            .map_err(|error| format!("the client printed `{}`: {error}", shown(&line)));
        // After any other line the response is still to come, and is no surplus.
        self.waiting = !json.as_ref().is_ok_and(is_response);
        Ok((line, json))
    }
}

fn shown(line: &str) -> String {
    excerpt(&hosts::secrets::mask_output(line))
}

pub(super) fn is_response(json: &Json) -> bool {
    matches!(json["type"].as_str(), Some("ok" | "fail" | "info"))
}

impl Output {
    async fn line(&mut self) -> Result<String, String> {
        let mut line = Vec::new();
        let read = (&mut self.from).take(LONGEST_LINE + 1).read_until(b'\n', &mut line).await;
        match read.map_err(|error| format!("the client ended: {error}"))? as u64 {
            0 => Err("the client ended".to_owned()),
            1..=LONGEST_LINE => match String::from_utf8(line) {
                Ok(line) => Ok(line.trim_end_matches(['\r', '\n']).to_owned()),
                Err(_) => Err("the client printed a line that is not UTF-8".to_owned()),
            },
            _ => {
                Err(format!("the client printed a line longer than the limit of {} MiB", LONGEST_LINE >> 20))
            }
        }
    }

    fn unasked(&self, line: &str) {
        if serde_json::from_str(line).is_ok_and(|json| is_response(&json)) {
            self.surplus.first.get_or_init(|| {
                format!(
                    "the client `{}` printed more responses than it got requests, so results may belong to other \
                     operations and the system was not tested; print exactly one line for each request\n  surplus  {}",
                    shown(&self.command),
                    shown(line)
                )
            });
        }
    }
}

impl Drop for Pipes {
    fn drop(&mut self) {
        let (Some(mut output), Ok(runtime), false) =
            (self.output.take(), Handle::try_current(), self.waiting)
        else {
            return;
        };
        let ending = output.surplus.ending.clone();
        let mut ending = ending.lock();
        while ending.try_join_next().is_some() {}
        let rest = async move {
            while let Ok(line) = output.line().await {
                output.unasked(&line);
            }
        };
        ending.spawn_on(async { drop(timeout(LAST_OUTPUT, rest).await) }, &runtime);
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
