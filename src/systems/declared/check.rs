//! Finds the mistakes in declared requests before any node starts, by trying them with sample values.

use super::{
    Declared, FIELDS, OPERATIONS, Request,
    grpc::CODES,
    protobuf,
    repeat::Repeat,
    request::{ARGUMENTS, Steps, TARGETS},
    sample_operation,
    template::{Expression, Template, known},
    variables::{TOKEN, Variables},
    words,
};
use crate::diagnostic::did_you_mean;
use minijinja::{Value, value::merge_maps};
use prost_reflect::MessageDescriptor;
use regex::Regex;
use serde_json::{Value as Json, json};
use std::{collections::BTreeSet, sync::LazyLock};

/// What a list of requests is for.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    BuiltIn,
    /// An operation that the test declares.
    Own,
    Probe,
    /// `session` or `init`.
    Setup,
}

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
        let in_operation = |(name, steps): (&String, &Steps)| {
            let own = declared.contains(&name.as_str()) || !OPERATIONS.contains(&name.as_str());
            self.wrong_steps(name, &steps.all, if own { Kind::Own } else { Kind::BuiltIn })
        };
        let init: Vec<Request> = self.init_requests().into_iter().cloned().collect();
        self.wrong_steps("init", &init, Kind::Setup)
            .or_else(|| self.wrong_steps("session", self.session_requests(), Kind::Setup))
            .or_else(|| self.requests.iter().find_map(in_operation))
            .or_else(|| {
                self.settled.probes.iter().find_map(|it| self.wrong_request("settled", it.request()?))
            })
            .or_else(|| self.unused_session_key())
    }

    fn unused_session_key(&self) -> Option<String> {
        if self.logged_out.is_some() && self.session.is_none() {
            return Some("`logged-out` would have no effect without `session`".to_owned());
        }
        let is_unused =
            self.requests.is_empty() && self.settled.probes.iter().all(|it| it.request().is_none());
        (self.session.is_some() && is_unused)
            .then(|| "`session` would have no effect: no operation is a request".to_owned())
    }

    /// What is wrong with the request of `ready`, `leader` or `promote`.
    pub(super) fn wrong_request(&self, name: &str, request: &Request) -> Option<String> {
        self.wrong_steps(name, std::slice::from_ref(request), Kind::Probe)
    }

    /// What is wrong with the `fail` of all requests.
    pub(super) fn wrong_fail(&self) -> Option<String> {
        let scope =
            self.scope(&self.sample(3), "run", with_nulls(words::scope(sample_operation("read")), RESPONSE));
        let wrong = |(key, expression): (&str, &Option<Expression>)| {
            expression.as_ref()?.0.unknown_name(&scope).map(|mistake| format!("{mistake}, in `{key}`"))
        };
        [("fail", &self.fail), ("logged-out", &self.logged_out)].into_iter().find_map(wrong)
    }

    fn wrong_steps(&self, name: &str, steps: &[Request], kind: Kind) -> Option<String> {
        let (own, is_operation) = (kind == Kind::Own, matches!(kind, Kind::Own | Kind::BuiltIn));
        let variables = Variables::of(self);
        let has_login = is_operation || name == "settled";
        let has_token = kind == Kind::BuiltIn && ["use", "release"].contains(&name);
        if has_token && name == "use" && variables.is_of_setup(TOKEN) {
            return Some(format!(
                "`{TOKEN}` is the fencing token in `use`: keep that of `session` or `init` under another name"
            ));
        }
        let visible = [
            (&variables.of_init, is_operation || name != "init"),
            (&variables.of_session, has_login),
            (&variables.of_operations, is_operation),
        ];
        // The variables for which there is no sample value.
        let mut opaque: Vec<&str> =
            visible.into_iter().filter(|it| it.1).flat_map(|it| it.0).map(String::as_str).collect();
        let has_cookies = self.has_cookies() && (has_login || kind == Kind::Setup);
        let others = [("value", own), (TOKEN, has_token), ("cookies", has_cookies)];
        opaque.extend(others.into_iter().filter_map(|(name, is_known)| is_known.then_some(name)));
        let mut sample =
            words::scope(if own { json!({"f": name, "key": 1}) } else { sample_operation(name) });
        if is_operation {
            sample["id"] = "id".into();
        }
        let arguments = self.scope(&self.sample(3), "run", sample);
        let scope = |names: &[&str]| {
            merge_maps([known(with_nulls(json!({"client": 0}), names.iter().copied())), arguments.clone()])
        };
        let taken: Vec<String> =
            arguments.try_iter().into_iter().flatten().map(|name| name.to_string()).collect();
        for (index, step) in steps.iter().enumerate() {
            if step.line().is_none() && step.call.is_none() && step.conflict().is_none() {
                return Some(format!("`{name}` needs one of `{}`", TARGETS.join("`, `")));
            }
            let reserved = |kept: &&String| {
                taken.contains(kept)
                    || RESPONSE.contains(&kept.as_str())
                    || *kept == "env"
                    || (kind == Kind::Setup || variables.lasts(kept)) && ARGUMENTS.contains(&kept.as_str())
            };
            let is_kept =
                kind == Kind::Setup || is_operation && step.keep.keys().any(|it| variables.lasts(it));
            let is_name = |kept: &str| Template::expression(kept).is_ok_and(|template| template.wants(kept));
            let (known, added) =
                (opaque.len(), Vec::from_iter(step.repeat.iter().flat_map(Repeat::variables)));
            opaque.extend(&added);
            let mistake = step
                .conflict()
                .or_else(|| self.misplaced_repeat(name, step, index, kind))
                .or_else(|| {
                    let kept = added.iter().find(|name| variables.is_kept(name))?;
                    Some(format!("`{kept}` is a variable of `repeat`: keep the other under another name"))
                })
                .or_else(|| {
                    unused_field(name, step, index + 1 == steps.len(), steps.len() == 1, kind, is_kept)
                })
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
                .or_else(|| self.wrong_sending(step, &scope(&opaque), &opaque, &variables))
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
            opaque.drain(known..known + added.len());
        }
        let field = missing_result(name, steps, own).filter(|_| kind != Kind::Setup)?;
        let place = if steps.len() > 1 { " for each request that it can end with" } else { "" };
        Some(format!("`{name}` needs `{field}`{place}: an expression over `status` and `body`"))
    }

    /// A `repeat` that could apply a write twice, or that nothing would bound or use.
    fn misplaced_repeat(&self, name: &str, step: &Request, index: usize, kind: Kind) -> Option<String> {
        let follows_pages = step.repeat.as_ref()?.next.is_some();
        let writes =
            kind == Kind::Setup || self.is_write(name) || self.declaration.is_none() && kind == Kind::Own;
        let why = match kind {
            Kind::Probe => "`repeat` does not apply to a probe, which is repeated anyway",
            Kind::Setup if follows_pages => "`next` applies only to operations",
            Kind::Own if follows_pages && step.orders_each_page() => {
                "`value` would order each page by itself: name the entries of a page in `items`, as in `repeat: {next: \
                 body.next, items: body.results}, value: items|sort`"
            }
            _ if writes && !self.is_safe(step) => {
                "`repeat` could apply this request twice: poll in a further request, or add `safe: true` if it changes \
                 nothing"
            }
            Kind::BuiltIn | Kind::Own
                if self.is_write(name) && index == 0 && self.requests[name].all.len() == 1 =>
            {
                "`repeat` could apply this write twice: poll in a further request"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }

    fn wrong_sending(
        &self,
        request: &Request,
        scope: &Value,
        opaque: &[&str],
        variables: &Variables,
    ) -> Option<String> {
        let is_opaque = |template: &Template| opaque.iter().any(|name| template.wants(name));
        let wrong = |template: &Template| {
            if is_opaque(template) { template.unknown_name(scope) } else { template.mistake(scope) }
        };
        // Common headers may use the arguments of operations and kept variables, which a probe lacks.
        let kept = variables.of_init.iter().chain(&variables.of_session).chain(&variables.of_operations);
        let names = kept.map(String::as_str).chain(ARGUMENTS).chain(self.has_cookies().then_some("cookies"));
        let wide = merge_maps([scope.clone(), known(with_nulls(json!({}), names))]);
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
fn unused_field(
    name: &str,
    step: &Request,
    last: bool,
    only: bool,
    kind: Kind,
    is_kept: bool,
) -> Option<String> {
    let own = kind == Kind::Own;
    let fields = [
        ("swapped", step.swapped.is_some(), name == "cas"),
        ("found", step.found.is_some(), name == "cas" && !own),
        ("claims", step.claims.is_some(), name == "leader"),
        ("rank", step.rank.is_some(), name == "leader"),
        ("position", step.position.is_some(), name == "agreement" && !own),
        ("digest", step.digest.is_some(), name == "agreement" && !own),
        ("value", step.value.is_some(), own || kind == Kind::BuiltIn && name != "cas"),
        ("keep", !step.keep.is_empty(), !only || is_kept),
        ("if", step.condition.is_some(), !only || kind == Kind::Setup),
        ("done", step.done.is_some(), !last),
        ("safe", step.safe.is_some(), !only || name == "init" || step.repeat.is_some()),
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
