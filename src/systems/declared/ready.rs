//! Asks whether a node can serve clients, and recognises a wrong login or TLS setting early.

use super::{DeclaredAdapter, probe::Probe, question::Question, sample_operation, words};
use crate::{
    adapter::{
        Node,
        readiness::{NotReady, Obstacle},
    },
    systems::support::{access::DIAGNOSIS, tls},
};
use serde_json::json;
use tokio::time::timeout;

pub(super) async fn check(adapter: &DeclaredAdapter, node: &Node) -> Result<(), NotReady> {
    let Err(mut why) = probe(adapter, node).await else { return Ok(()) };
    let access = adapter.access()?;
    if !why.is_permanent()
        && access.any_tls().is_none()
        && !access.running.is_empty()
        && !adapter.view(node).is_backend()
        && adapter.spec.dialect().is_none()
        && timeout(DIAGNOSIS, tls::is_offered(&adapter.address(node))).await == Ok(true)
    {
        why = Obstacle::TlsFailed.because("the server requires TLS; set `tls: true`");
    }
    if let Some(request) = adapter.view(node).ready.as_ref().and_then(Probe::request) {
        let question = Question::new(adapter, node)?;
        let (tls, address) = match request.call {
            Some(_) => (&access.grpc_tls, &question.grpc_address),
            None => (&access.tls, &question.http_address),
        };
        if tls.is_some() && (request.call.is_some() || !adapter.view(node).is_backend()) {
            why = access.diagnose(address, why).await;
        }
    }
    tracing::debug!(node = %node.name, %why, "not ready");
    Err(why.map(|why| format!("{}: {why}", node.name)))
}

/// Whether a node accepts connections on its last port. One without a known port always does.
pub(super) async fn listens(adapter: &DeclaredAdapter, node: &Node) -> Result<(), String> {
    let address = adapter.address(node);
    if address.is_empty() {
        return Ok(());
    }
    tokio::net::TcpStream::connect(&address)
        .await
        .map(drop)
        .map_err(|error| format!("cannot connect to {address}: {error}"))
}

async fn probe(adapter: &DeclaredAdapter, node: &Node) -> Result<(), NotReady> {
    let (spec, access) = (&adapter.spec, adapter.access()?);
    let view = adapter.view(node);
    let speaker = spec.speaker().filter(|_| !view.is_backend());
    // A service that is starting may not have its accounts yet.
    let logs_in = !access.running.is_empty() && access.password.is_some() && spec.session.is_none();
    let ask = async |request, scope| match Question::new(adapter, node)?
        .ask(request, &scope)
        .await
        .map_err(|why| why.to_string())
    {
        Ok(_) => Ok(()),
        Err(why) if logs_in && why.starts_with("401 ") => Err(access.rejected(&access.redact(why))),
        Err(why) => Err(NotReady::from(access.redact(why))),
    };
    if let Some(request) = view.ready.as_ref().and_then(Probe::request) {
        ask(request, json!({})).await?;
    } else if let Some(probe) = &view.ready {
        adapter.ask("ready", probe, node).await?;
    } else if view.is_backend() {
        listens(adapter, node).await?;
    } else if speaker.is_none() {
        access.try_connection(&adapter.address(node)).await?;
    }
    if let Some(speaker) = speaker {
        return speaker.ready(&adapter.reached(node, None)?).await;
    }
    if let Some(read) =
        spec.requests.get("read").map(|steps| &steps.all[0]).filter(|_| logs_in && !view.is_backend())
        && let Ok(Err(why)) = timeout(DIAGNOSIS, ask(read, words::scope(sample_operation("read")))).await
        && why.is_permanent()
    {
        return Err(why);
    }
    Ok(())
}
