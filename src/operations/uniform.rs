//! Recognises expressions that only compare the state for equality or pass it on.
//!
//! `value[1] if state == value[0] else state` treats all states but `value[0]` alike, so evaluating
//! it in two states shows what it does in every state. Whatever is not recognised is checked all the
//! same, only without the pruning that [`effect`](super::effect) allows.

/// A word, an operator, a string or a bracketed group, by its range in the source.
type Token = (usize, usize);

/// The sources of all that the state is compared with, and `state` where it is passed on. `None` if
/// it is used in any other way.
pub(super) fn operands(source: &str) -> Option<Vec<&str>> {
    let mut found = Vec::new();
    visit(source, true, &mut found)?;
    Some(found)
}

/// `is_result`: the value is that of the whole expression, so it may be the state itself.
fn visit<'a>(source: &'a str, is_result: bool, found: &mut Vec<&'a str>) -> Option<()> {
    if !mentions_state(source) {
        return Some(());
    }
    let tokens = tokens(source)?;
    let words: Vec<&str> = tokens.iter().map(|&(start, end)| &source[start..end]).collect();
    let position = |wanted: &[&str]| words.iter().position(|word| wanted.contains(word));
    let (before, after) = (|at: usize| &source[..tokens[at].0], |at: usize| &source[tokens[at].1..]);
    if let Some(condition) = position(&["if"]) {
        let otherwise =
            position(&["else"]).filter(|at| *at > condition && !words[condition + 1..*at].contains(&"if"))?;
        visit(before(condition), is_result, found)?;
        visit(&source[tokens[condition].1..tokens[otherwise].0], false, found)?;
        return visit(after(otherwise), is_result, found);
    }
    if let Some(at) = position(&["and", "or"]) {
        return visit(before(at), false, found).and_then(|()| visit(after(at), false, found));
    }
    let (operand, rest) = match words[..] {
        ["state"] => return is_result.then(|| found.push(source)),
        ["not", ..] => return visit(after(0), false, found),
        [group] => return visit(group.strip_prefix('(')?.strip_suffix(')')?, is_result, found),
        ["state", "is", "none"] | ["state", "is", "not", "none"] => ("none", &[][..]),
        ["state", "==" | "!=", ref rest @ ..] => (after(1), rest),
        [ref rest @ .., "==" | "!=", "state"] => (before(rest.len()), rest),
        _ => return None,
    };
    let chained = rest.iter().any(|word| ["==", "!=", "<", ">", "<=", ">=", "in", "not", ","].contains(word));
    (!chained && !mentions_state(operand)).then(|| found.push(operand))
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Also true of a string or a field of that name, which only costs the optimisation.
fn mentions_state(source: &str) -> bool {
    source.split(|c| !is_word(c)).any(|word| word == "state")
}

/// The tokens outside of brackets. `None` for a tuple.
fn tokens(source: &str) -> Option<Vec<Token>> {
    let (mut all, mut depth, mut start) = (Vec::new(), 0_usize, 0);
    let mut chars = source.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        if depth == 0 {
            start = at;
        }
        match c {
            _ if c.is_whitespace() => continue,
            ',' if depth == 0 => return None,
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.checked_sub(1)?,
            '"' | '\'' => loop {
                match chars.next()?.1 {
                    '\\' => drop(chars.next()),
                    end if end == c => break,
                    _ => {}
                }
            },
            '=' | '!' | '<' | '>' => drop(chars.next_if(|(_, next)| *next == '=')),
            // A field may be named like a keyword.
            _ if is_word(c) || c == '.' => while chars.next_if(|(_, next)| is_word(*next)).is_some() {},
            _ => {}
        }
        if depth == 0 {
            all.push((start, chars.peek().map_or(source.len(), |(end, _)| *end)));
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equality_and_passing_on_are_recognised() {
        for (source, expected) in [
            ("value + 1", Some(vec![])),
            ("state", Some(vec!["state"])),
            ("value if state is none else state", Some(vec!["none", "state"])),
            ("value[1] if (value[0] == state) else state", Some(vec!["value[0]", "state"])),
            ("not (state is not none and state != value.if)", Some(vec!["none", "value.if"])),
            (
                "1 if state == 'a else b' else 2 if state == 3 else state",
                Some(vec!["'a else b'", "3", "state"]),
            ),
            ("state + 1", None),
            ("state or 0", None),
            ("1 if state else 0", None),
            ("(state if value else 0) + 1", None),
            ("state.owner == value", None),
            ("state == value == 1", None),
            ("state == state + 0", None),
            ("[state]", None),
            ("(state, state == 1)", None),
            ("value if state is none", None),
        ] {
            let found = operands(source).map(|all| all.into_iter().map(str::trim).collect::<Vec<_>>());
            assert_eq!(found, expected, "{source}");
        }
    }
}
