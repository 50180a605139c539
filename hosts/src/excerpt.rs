//! The part of a log that explains an exit. Go, Rust and Java print the cause and the innermost frames first, so the
//! last lines of their stack traces say the least. Python prints them last.

use std::path::Path;

/// How many bytes are searched. Go may print the stacks of thousands of goroutines.
const REACH: u64 = 4 << 20;
/// The most lines from the top of a trace, from its root cause, and from what follows it.
const TOP: usize = 18;
const CAUSE: usize = 5;
const AFTER: usize = 8;
/// The most characters of a line.
const WIDTH: usize = 500;

/// The last panic within the last `bytes` of a log, with the top of its stack. Without one, the last lines.
pub fn excerpt(log: &Path, bytes: u64) -> String {
    let text = crate::end_of(log, bytes, REACH).unwrap_or_default();
    of_panic(&crate::secrets::mask_output(&text)).unwrap_or_else(|| crate::tail_within(log, bytes))
}

fn of_panic(text: &str) -> Option<String> {
    let lines = without_runtime_frames(text);
    let messages = |from: usize, to: usize| (from..to).filter(|at| !is_of_trace(&lines, *at));
    // Java programs also log exceptions that they survive.
    let last_words = messages(0, lines.len()).nth_back(AFTER).unwrap_or(0);
    let is_exception = |at: usize| {
        at >= last_words
            && !is_of_trace(&lines, at)
            && lines.get(at + 1).is_some_and(|next| next.starts_with("\tat "))
    };
    let mut start = (0..lines.len()).rfind(|at| is_panic(lines[*at]) || is_exception(*at))?;
    // One panic may set off another, as when it poisons a lock or cannot unwind.
    start = messages(0, start).rev().take(4).filter(|at| is_panic(lines[*at])).min().unwrap_or(start);
    let end = lines.len().min(start + TOP);
    let cause = (start..lines.len()).rfind(|at| lines[*at].starts_with("Caused by: "));
    let cause = cause.into_iter().flat_map(|at| at..lines.len().min(at + CAUSE));
    let shown = (start..end).chain(cause).chain(messages(end, lines.len()).rev().take(AFTER));
    let (mut all, mut next) = (Vec::<String>::new(), start);
    for at in std::collections::BTreeSet::from_iter(shown) {
        all.extend((at > next).then(|| "…".to_owned()));
        all.push(lines[at].chars().take(WIDTH).collect());
        next = at + 1;
    }
    all.extend((next < lines.len()).then(|| "…".to_owned()));
    Some(all.join("\n"))
}

fn is_panic(line: &str) -> bool {
    const STARTS: [&str; 6] = [
        "panic: ",
        "fatal error: ",
        "SIGSEGV: ",
        "SIGABRT: ",
        "Exception in thread \"",
        "# A fatal error has been detected",
    ];
    STARTS.iter().any(|start| line.starts_with(start))
        || line.contains("thread '") && line.contains(" panicked at ")
}

/// Whether a line is part of a stack trace, other than its message.
fn is_of_trace(lines: &[&str], at: usize) -> bool {
    let is_go_function =
        lines.get(at + 1).is_some_and(|next| next.starts_with('\t') && next.contains(".go:"));
    let starts = ["\t", "goroutine ", "Caused by: ", "stack backtrace:"];
    is_go_function
        || crate::is_stack_frame(lines[at])
        || starts.iter().any(|start| lines[at].starts_with(start))
}

/// The lines that are not empty. Rust's frames for raising and printing a panic are left out, with their locations.
fn without_runtime_frames(text: &str) -> Vec<&str> {
    const RUNTIME: [&str; 6] =
        ["rust_begin_unwind", "::panicking::", "std::backtrace", "std::sys", "core::fmt::", "std::io::"];
    let mut is_runtime = false;
    let is_kept = |line: &&str| {
        let is_location = line.trim_start().starts_with("at ");
        is_runtime = crate::is_stack_frame(line)
            && if is_location { is_runtime } else { RUNTIME.iter().any(|name| line.contains(name)) };
        !is_runtime && !line.trim().is_empty()
    };
    text.lines().filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> String {
        let log = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&log, "serving\n".repeat(20) + text).unwrap();
        excerpt(log.path(), u64::MAX)
    }

    #[test]
    fn the_message_and_the_innermost_frame_are_shown_in_each_language() {
        let go = "panic: bad entry\n\ngoroutine 7 [running]:\nstore.apply(0x1)\n\t/a.go:1 +0x1\n".to_owned()
            + &"rpc.wrap(0x1)\n\t/b.go:1 +0x1\n".repeat(9000);
        let rust = format!(
            "thread 'main' (7) panicked at a.rs:1:1:\nbad entry\nstack backtrace:\n{}  12: store::apply\n{}",
            "   0: std::panicking::begin\n      at /rustc/a.rs:1\n".repeat(12),
            "  13: rpc::wrap\n      at ./b.rs:1\n".repeat(30)
        );
        let twice =
            rust.clone() + "thread 'main' panicked at b.rs:1:1:\npanic in a function that cannot unwind\n";
        let frames = "\tat Rpc.wrap(Rpc.java:1)\n".repeat(30);
        let logged = format!("java.lang.Error: bad entry\n\tat Store.apply(Store.java:1)\n{frames}");
        let java = format!("Exception in thread \"main\" java.lang.Error\n{frames}Caused by: {logged}");
        let python = "  File \"a.py\", line 1, in wrap\n".repeat(30)
            + "  File \"a.py\", line 2, in apply\nError: bad entry\n";
        for text in [go, rust, twice, logged, java, python] {
            let shown = of(&(text + "giving up\n"));
            assert!(["bad entry", "apply", "giving up"].iter().all(|it| shown.contains(it)), "{shown}");
            assert!(shown.lines().count() <= 30 && !shown.contains("serving"), "{shown}");
        }
    }

    #[test]
    fn an_exception_that_the_program_survived_is_not_shown() {
        let text = "java.io.IOException\n\tat A.b(A.java:1)\n".to_owned() + &"working\n".repeat(20);
        assert_eq!(of(&text), ["working"; 8].join("\n"));
    }
}
