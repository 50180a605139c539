//! Makes a missing field equal to nil.
//!
//! Services leave a field out, or set it to null, to say the same thing. The engine calls the first
//! undefined and the second none, and its operators cannot be replaced. So each operand of a
//! comparison gets a filter that turns the one into the other:
//!
//! ```text
//! body.value != expected      ─▶      body.value|_nil != expected|_nil
//! ```
//! Everywhere else a missing field stays undefined, so `default` and `is defined` still tell them apart.

use super::{LARGEST_VALUE, check_size};
use minijinja::{
    Environment, Error, State, Value,
    machinery::ast::{BinOpKind, CallArg, CompareOpKind, Expr, Stmt},
    value::ValueKind,
};

pub(super) fn add(engine: &mut Environment<'static>) {
    engine.add_global("nil", Value::from(()));
    engine.add_global("null", Value::from(()));
    engine.add_filter("_nil", nil);
    engine.add_filter("_nil_items", |value: Value| {
        check_size(&value, LARGEST_VALUE).map(|()| nil_items(value))
    });
    engine.add_test("none", |value: Value| nil(value).is_none());
    for name in ["eq", "equalto", "=="] {
        engine.add_test(name, |left: Value, right: Value| nil(left) == nil(right));
    }
    for name in ["ne", "!="] {
        engine.add_test(name, |left: Value, right: Value| nil(left) != nil(right));
    }
    engine.add_test("in", |state: &State<'_, '_>, item: Value, all: &Value| -> Result<bool, Error> {
        minijinja::tests::is_in(state, &nil(item), all)
    });
}

fn nil(value: Value) -> Value {
    if value.is_undefined() { Value::from(()) } else { value }
}

/// A list or a map with none in place of each undefined element, at any depth.
fn nil_items(value: Value) -> Value {
    let item = |value: Value| nil(nil_items(value));
    match value.kind() {
        ValueKind::Seq | ValueKind::Iterable if !value.is_tuple() => {
            Value::from(value.try_iter().into_iter().flatten().map(item).collect::<Vec<_>>())
        }
        ValueKind::Map => {
            let fields = value.as_object().and_then(|map| map.try_iter_pairs()).into_iter().flatten();
            Value::from_pairs(fields.map(|(name, field)| (name, item(field))))
        }
        _ => value,
    }
}

/// What a walk over a syntax tree has found.
#[derive(Default)]
pub(super) struct Scan {
    insertions: Vec<Insertion>,
    /// Whether a conditional expression has no `else`.
    pub(super) lacks_else: bool,
}

struct Insertion {
    /// The end of the operand in the source.
    end: usize,
    /// Whether the operand binds less tightly than a comparison, and so stands in parentheses.
    parenthesized: bool,
    filters: &'static str,
}

impl Scan {
    pub(super) fn of_expression(tree: &Expr<'_>) -> Scan {
        let mut scan = Scan::default();
        scan.expression(tree);
        scan
    }

    pub(super) fn of_template(tree: &Stmt<'_>) -> Scan {
        let mut scan = Scan::default();
        scan.statement(tree);
        scan
    }

    /// The source that was scanned, with the filters.
    pub(super) fn rewrite(self, source: &str) -> String {
        let place = |&Insertion { end, parenthesized, filters }: &Insertion| {
            let closing = source[end..].find(')').filter(|_| parenthesized);
            (end + closing.map_or(0, |at| at + 1), filters)
        };
        let mut places: Vec<(usize, &str)> = self.insertions.iter().map(place).collect();
        places.sort_unstable();
        let mut text = source.to_owned();
        places.into_iter().rev().for_each(|(at, filters)| text.insert_str(at, filters));
        text
    }

    /// `is_container`: it is on the right of `in`, where undefined is empty and none is an error.
    fn operand(&mut self, operand: &Expr<'_>, is_container: bool) {
        let computed = if is_container { "|_nil_items " } else { "|_nil_items|_nil " };
        let (parenthesized, filters) = match operand {
            Expr::Var(_) | Expr::GetAttr(_) | Expr::GetItem(_) | Expr::Slice(_) if !is_container => {
                (false, "|_nil ")
            }
            Expr::Filter(_) | Expr::Call(_) | Expr::List(_) | Expr::Map(_)
                if operand.as_const().is_none() =>
            {
                (false, computed)
            }
            Expr::IfExpr(_) => (true, computed),
            Expr::BinOp(both) if matches!(both.op, BinOpKind::ScAnd | BinOpKind::ScOr) => (true, computed),
            _ => return,
        };
        self.insertions.push(Insertion { end: operand.span().end_offset as usize, parenthesized, filters });
    }

    fn expression(&mut self, tree: &Expr<'_>) {
        match tree {
            Expr::BinOp(both) if matches!(both.op, BinOpKind::Eq | BinOpKind::Ne | BinOpKind::In) => {
                self.operand(&both.left, false);
                self.operand(&both.right, matches!(both.op, BinOpKind::In));
            }
            Expr::Compare(chain) => {
                self.operand(&chain.expr, false);
                for link in &chain.ops {
                    self.operand(&link.expr, matches!(link.op, CompareOpKind::In | CompareOpKind::NotIn));
                }
            }
            Expr::IfExpr(conditional) => self.lacks_else |= conditional.false_expr.is_none(),
            _ => {}
        }
        children(tree).into_iter().for_each(|child| self.expression(child));
    }

    fn statement(&mut self, tree: &Stmt<'_>) {
        let (expressions, bodies): (Vec<&Expr<'_>>, Vec<&Vec<Stmt<'_>>>) = match tree {
            Stmt::Template(it) => (vec![], vec![&it.children]),
            Stmt::EmitExpr(it) => (vec![&it.expr], vec![]),
            Stmt::ForLoop(it) => {
                (it.filter_expr.iter().chain([&it.iter]).collect(), vec![&it.body, &it.else_body])
            }
            Stmt::IfCond(it) => (vec![&it.expr], vec![&it.true_body, &it.false_body]),
            Stmt::WithBlock(it) => (it.assignments.iter().map(|(_, value)| value).collect(), vec![&it.body]),
            Stmt::Set(it) => (vec![&it.expr], vec![]),
            Stmt::SetBlock(it) => (it.filter.iter().collect(), vec![&it.body]),
            Stmt::AutoEscape(it) => (vec![&it.enabled], vec![&it.body]),
            Stmt::FilterBlock(it) => (vec![&it.filter], vec![&it.body]),
            _ => return,
        };
        expressions.into_iter().for_each(|expression| self.expression(expression));
        bodies.into_iter().flatten().for_each(|statement| self.statement(statement));
    }
}

fn children<'a, 's>(tree: &'a Expr<'s>) -> Vec<&'a Expr<'s>> {
    let arguments = |all: &'a [CallArg<'s>]| {
        all.iter().map(|argument| match argument {
            CallArg::Pos(it) | CallArg::Kwarg(_, it) | CallArg::PosSplat(it) | CallArg::KwargSplat(it) => it,
        })
    };
    match tree {
        Expr::Var(_) | Expr::Const(_) => vec![],
        Expr::Slice(it) => [&it.start, &it.stop, &it.step].into_iter().flatten().chain([&it.expr]).collect(),
        Expr::UnaryOp(it) => vec![&it.expr],
        Expr::BinOp(it) => vec![&it.left, &it.right],
        Expr::Compare(it) => it.ops.iter().map(|link| &link.expr).chain([&it.expr]).collect(),
        Expr::IfExpr(it) => it.false_expr.iter().chain([&it.test_expr, &it.true_expr]).collect(),
        Expr::Filter(it) => arguments(&it.args).chain(&it.expr).collect(),
        Expr::Test(it) => arguments(&it.args).chain([&it.expr]).collect(),
        Expr::GetAttr(it) => vec![&it.expr],
        Expr::GetItem(it) => vec![&it.expr, &it.subscript_expr],
        Expr::Call(it) => arguments(&it.args).chain([&it.expr]).collect(),
        Expr::List(it) => it.items.iter().collect(),
        Expr::Tuple(it) => it.items.iter().collect(),
        Expr::Map(it) => it.keys.iter().chain(&it.values).collect(),
    }
}
