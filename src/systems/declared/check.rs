//! Finds the mistakes in declared requests before any node starts, by trying them with sample values.

use super::{
    Declared, FIELDS, OPERATIONS, Request,
    grpc::CODES,
    protobuf,
    request::{ARGUMENTS, TARGETS},
    sample_operation,
    template::{Template, known},
    words,
};
use crate::diagnostic::did_you_mean;
use minijinja::{Value, value::merge_maps};
use prost_reflect::MessageDescriptor;
use regex::Regex;
use serde_json::{Value as Json, json};
use std::{collections::BTreeSet, sync::LazyLock};

const PROBES: [&str; 3] = ["ready", "leader", "promote"];
/// The variables that a response adds.
const RESPONSE: [&str; 4] = ["status", "body", "headers", "error"];
/// The built-in operations that return a value.
const RETURNING: [&str; 9] =
    ["read", "dequeue", "drain", "pop", "generate", "txn", "contains", "send", "poll"];

impl Declared {
    /// What is wrong with the requests of the operations. `operations` are those that workloads use, and
    /// `declared` those that the test file defines.
    pub(super) fn wrong_operation(&self, operations: &BTreeSet<&str>, declared: &[&str]) -> Option<String> {
        if let Some(name) = self.requests.keys().find(|name| !operations.contains(name.as_str())) {
            let known: Vec<&str> = FIELDS.iter().copied().chain(operations.iter().copied()).collect();
            return Some(format!(
                "`{name}` is neither a key of `system` nor an operation of the workload{}",
                match did_you_mean(name, &known) {
                    none if none.is_empty() => "; declare it under `workload.operations`".to_owned(),
                    hint => hint,
                }
            ));
        }
        self.requests.iter().find_map(|(name, steps)| {
            let own = declared.contains(&name.as_str()) || !OPERATIONS.contains(&name.as_str());
            self.wrong_steps(name, &steps.all, own)
        })
    }

    /// What is wrong with the request of `ready`, `leader` or `promote`.
    pub(super) fn wrong_request(&self, name: &str, request: &Request) -> Option<String> {
        self.wrong_steps(name, std::slice::from_ref(request), false)
    }

    /// What is wrong with the `fail` of all requests.
    pub(super) fn wrong_fail(&self) -> Option<String> {
        let scope =
            self.scope(&self.sample(3), "run", with_nulls(words::scope(sample_operation("read")), RESPONSE));
        self.fail.as_ref()?.0.unknown_name(&scope).map(|mistake| format!("{mistake}, in `fail`"))
    }

    fn wrong_steps(&self, name: &str, steps: &[Request], own: bool) -> Option<String> {
        // The variables for which there is no sample value.
        let mut opaque = if own { vec!["value"] } else { vec![] };
        let mut sample =
            words::scope(if own { json!({"f": name, "key": 1}) } else { sample_operation(name) });
        if !PROBES.contains(&name) {
            sample["id"] = "id".into();
        }
        let arguments = self.scope(&self.sample(3), "run", sample);
        let scope = |names: &[&str]| {
            merge_maps([known(with_nulls(json!({}), names.iter().copied())), arguments.clone()])
        };
        let taken: Vec<String> =
            arguments.try_iter().into_iter().flatten().map(|name| name.to_string()).collect();
        for (index, step) in steps.iter().enumerate() {
            if step.line().is_none() && step.call.is_none() && step.conflict().is_none() {
                return Some(format!("`{name}` needs one of `{}`", TARGETS.join("`, `")));
            }
            let reserved =
                |kept: &&String| taken.contains(kept) || RESPONSE.contains(&kept.as_str()) || *kept == "env";
            let is_name = |kept: &str| Template::expression(kept).is_ok_and(|template| template.wants(kept));
            let mistake = step
                .conflict()
                .or_else(|| unused_field(name, step, index + 1 == steps.len(), steps.len() == 1, own))
                .or_else(|| {
                    step.keep
                        .keys()
                        .find(reserved)
                        .map(|kept| format!("`{kept}` is a variable already: keep it under another name"))
                })
                .or_else(|| {
                    step.keep
                        .keys()
                        .find(|kept| !is_name(kept))
                        .map(|kept| format!("`{kept}` cannot be a variable: use letters, digits and _"))
                })
                .or_else(|| self.wrong_sending(step, &scope(&opaque), &opaque))
                .or_else(|| {
                    let before = scope(&[&opaque[..], &RESPONSE].concat());
                    let mut classifying = step.ok.iter().chain(&step.fail).chain(step.keep.values());
                    classifying.find_map(|expression| expression.0.unknown_name(&before))
                });
            opaque.extend(step.keep.keys().map(String::as_str));
            let after = scope(&[&opaque[..], &RESPONSE].concat());
            if let Some(mistake) =
                mistake.or_else(|| step.after().into_iter().find_map(|t| t.unknown_name(&after)))
            {
                return Some(format!("{mistake}, in `{name}`"));
            }
        }
        let field = missing_result(name, steps, own)?;
        let place = if steps.len() > 1 { " for each step that it can end with" } else { "" };
        Some(format!("`{name}` needs `{field}`{place}: an expression over `status` and `body`"))
    }

    fn wrong_sending(&self, request: &Request, scope: &Value, opaque: &[&str]) -> Option<String> {
        let is_opaque = |template: &Template| opaque.iter().any(|name| template.wants(name));
        let wrong = |template: &Template| {
            if is_opaque(template) { template.unknown_name(scope) } else { template.mistake(scope) }
        };
        // Common headers may use the arguments of operations, which a probe lacks.
        let wide = merge_maps([scope.clone(), known(with_nulls(json!({}), ARGUMENTS))]);
        let common = self.headers(request).find_map(|(_, value)| value.unknown_name(&wide));
        if let Some(mistake) = request.before().into_iter().find_map(wrong).or(common) {
            return Some(mistake);
        }
        if let Some((name, _)) =
            self.headers(request).find(|(name, _)| name.parse::<http::HeaderName>().is_err())
        {
            return Some(format!("`{name}` is not a valid header name"));
        }
        let method = match self.method(request.call.as_ref()?) {
            Ok(method) => method,
            Err(why) => return Some(why),
        };
        let sample =
            |template: &Template| if is_opaque(template) { Ok(Json::Null) } else { template.json(scope) };
        let fields = request.message.as_ref().and_then(|message| message.map(&sample).ok());
        let wrong = fields
            .filter(|fields| !fields.is_null())
            .and_then(|fields| protobuf::from_json(&method.input(), &fields).err());
        wrong
            .or_else(|| request.after().into_iter().find_map(|t| wrong_reading(&method.output(), t.source())))
    }
}

fn with_nulls<'a>(mut json: Json, names: impl IntoIterator<Item = &'a str>) -> Json {
    names.into_iter().for_each(|name| json[name] = Json::Null);
    json
}

/// A field that this step would ignore.
fn unused_field(name: &str, step: &Request, last: bool, only: bool, own: bool) -> Option<String> {
    let fields = [
        ("swapped", step.swapped.is_some(), name == "cas"),
        ("found", step.found.is_some(), name == "cas" && !own),
        ("claims", step.claims.is_some(), name == "leader"),
        ("rank", step.rank.is_some(), name == "leader"),
        ("value", step.value.is_some(), own || name != "cas" && !PROBES.contains(&name)),
        ("keep", !step.keep.is_empty(), !only),
        ("if", step.condition.is_some(), !only),
        ("done", step.done.is_some(), !last),
        ("safe", step.safe.is_some(), !only),
    ];
    fields
        .into_iter()
        .find(|(_, given, used)| *given && !used)
        .map(|(field, ..)| format!("`{field}` would have no effect"))
}

/// The field that gives an operation its result, if the operation can end without one.
fn missing_result(name: &str, steps: &[Request], own: bool) -> Option<&'static str> {
    let field = match name {
        "leader" => return steps[0].claims.is_none().then_some("claims"),
        _ if own => steps.iter().any(|step| step.result().is_some()).then_some("value")?,
        "cas" => "swapped",
        _ => RETURNING.contains(&name).then_some("value")?,
    };
    let mut certain = false;
    for step in steps {
        let has = step.result().is_some();
        if step.done.is_some() && !has && !certain {
            return Some(field);
        }
        certain |= has && step.condition.is_none();
    }
    // Conditions may well cover all cases; an operation that ends without a result is unknown.
    let conditional = steps.iter().filter(|step| step.result().is_some()).count() > 1;
    (!certain && !conditional).then_some(field)
}

/// A field or a status in an expression that no response of a gRPC method has. It would read as nil or
/// false, and accuse the system.
fn wrong_reading(output: &MessageDescriptor, source: &str) -> Option<String> {
    static PATTERNS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
        [
            r#"(?:^|[^A-Za-z0-9_.'"])body((?:\.[A-Za-z0-9_]+|\[-?[0-9]+\]|\[['"][A-Za-z0-9_]+['"]\])+)"#,
            r#"(?:^|[^A-Za-z0-9_.])status *(?:[=!]=|(?:not )?in) *(\[[^\]]*\]|\([^)]*\)|'[^']*'|"[^"]*"|[0-9]+)"#,
            r"[A-Za-z0-9_]+",
        ]
        .map(|pattern| Regex::new(pattern).expect("the pattern is valid"))
    });
    let [paths, statuses, word] = &*PATTERNS;
    let words = |found: regex::Captures<'_>| -> Vec<String> {
        word.find_iter(&found[1]).map(|word| word.as_str().to_owned()).collect()
    };
    let field = paths.captures_iter(source).map(words).find_map(|path| {
        protobuf::wrong_path(
            output,
            path.iter().map(String::as_str).filter(|name| name.parse::<u64>().is_err()),
        )
    });
    field.or_else(|| {
        let status =
            statuses.captures_iter(source).flat_map(words).find(|name| !CODES.contains(&name.as_str()))?;
        let hint = did_you_mean(&status.to_uppercase(), &CODES);
        Some(format!("`{status}` is not the name of a gRPC status{hint} (available: {})", CODES.join(", ")))
    })
}
