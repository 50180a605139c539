//! Sends a declared gRPC call.

use super::{
    Request, protobuf,
    question::{Purpose, Question, Unclear},
    response::Response,
};
use crate::systems::support::grpc::Grpc;
use minijinja::Value;
use prost_reflect::{
    DynamicMessage, MethodDescriptor, prost::Message, prost_types::method_options::IdempotencyLevel,
};
use serde_json::{Value as Json, json};
use tonic::Code;

/// The names of the status codes, by number.
pub(super) const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Whether a method is declared with `idempotency_level = NO_SIDE_EFFECTS`.
pub(super) fn is_safe(method: &MethodDescriptor) -> bool {
    let options = method.method_descriptor_proto().options.as_ref();
    options.is_some_and(|options| options.idempotency_level() == IdempotencyLevel::NoSideEffects)
}

impl Question {
    pub(super) async fn call(
        &self,
        call: &str,
        request: &Request,
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Response, Unclear> {
        let method = self.spec.method(call).map_err(Unclear::Fail)?;
        let fields =
            request.message.as_ref().map_or(Ok(json!({})), |tree| tree.json(scope)).map_err(Unclear::Fail)?;
        let message = protobuf::from_json(&method.input(), &fields).map_err(Unclear::Fail)?;
        let metadata = self.headers(request, scope, purpose)?;
        self.note_request(|| format!("{call} at {} {fields}", self.grpc_address));
        let grpc = self.grpc.get_or_init(|| Grpc::new(&self.grpc_address, self.access.grpc_tls.clone()));
        let grpc = grpc.as_ref().map_err(|why| Unclear::Fail(why.clone()))?;
        let path = format!("/{}", call.trim_start_matches('/'));
        let reply = grpc.call(path, metadata, message.encode_to_vec()).await?;
        let body = match reply.code {
            Code::Ok => DynamicMessage::decode(method.output(), reply.message.clone())
                .map(|message| protobuf::to_json(&message, true))
                .map_err(|e| {
                    let why = format!("the response is not a {}: {e}", method.output().full_name());
                    Unclear::Info(crate::adapter::exchange::uninterpretable(why))
                })?,
            _ => Json::Null,
        };
        if !request.keep.is_empty() || matches!(purpose, Purpose::Setup { .. }) {
            self.hide_tokens(request, purpose, reply.code == Code::Ok, body.to_string().as_bytes());
        }
        let response = Response::of_call(request, reply, body, scope.clone());
        self.note_response(|| response.text());
        if purpose.needs_login() {
            self.check_login(request, &response, None).await?;
        }
        self.classify(request, &response, purpose, None).map(|()| response)
    }
}
