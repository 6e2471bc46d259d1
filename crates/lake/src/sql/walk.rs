//! Traverses SQL syntax trees. Use this instead of sqlparser's `visit` functions.
//!
//! Those are generic, so each visitor or closure compiles its own traversal of every kind of node, which takes seconds.
//! Here, all visitors share one through dynamic dispatch.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut, Visitor, VisitorMut,
};

/// Replaces [`Visit::visit`].
pub(crate) trait Walk: Visit {
    fn walk<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        let mut caught = Caught { visitor, flow: ControlFlow::Continue(()) };
        _ = self.visit(&mut Dynamic::<dyn Visitor<Break = ()>>(&mut caught));
        caught.flow
    }
}

/// Replaces [`VisitMut::visit`].
pub(crate) trait WalkMut: VisitMut {
    fn walk_mut<V: VisitorMut>(&mut self, visitor: &mut V) -> ControlFlow<V::Break> {
        let mut caught = Caught { visitor, flow: ControlFlow::Continue(()) };
        _ = self.visit(&mut Dynamic::<dyn VisitorMut<Break = ()>>(&mut caught));
        caught.flow
    }
}

impl<T: Visit> Walk for T {}
impl<T: VisitMut> WalkMut for T {}

/// Visits each expression before its operands.
pub(crate) fn expressions<B>(node: &impl Visit, visit: impl FnMut(&Expr) -> ControlFlow<B>) -> ControlFlow<B> {
    node.walk(&mut Expressions(visit))
}

/// Visits each expression after its operands.
pub(crate) fn expressions_mut<B>(
    node: &mut impl VisitMut,
    visit: impl FnMut(&mut Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    node.walk_mut(&mut Expressions(visit))
}

/// Visits the name of each table.
pub(crate) fn relations<B>(node: &impl Visit, visit: impl FnMut(&ObjectName) -> ControlFlow<B>) -> ControlFlow<B> {
    node.walk(&mut Relations(visit))
}

/// Visits the name of each table.
pub(crate) fn relations_mut<B>(
    node: &mut impl VisitMut,
    visit: impl FnMut(&mut ObjectName) -> ControlFlow<B>,
) -> ControlFlow<B> {
    node.walk_mut(&mut Relations(visit))
}

struct Expressions<F>(F);
struct Relations<F>(F);

impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

impl<B, F: FnMut(&mut Expr) -> ControlFlow<B>> VisitorMut for Expressions<F> {
    type Break = B;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

impl<B, F: FnMut(&ObjectName) -> ControlFlow<B>> Visitor for Relations<F> {
    type Break = B;

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<B> {
        self.0(name)
    }
}

impl<B, F: FnMut(&mut ObjectName) -> ControlFlow<B>> VisitorMut for Relations<F> {
    type Break = B;

    fn post_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<B> {
        self.0(name)
    }
}

/// Keeps the value with which a visitor breaks, so that all visitors fit one trait object.
struct Caught<'a, V, B> {
    visitor: &'a mut V,
    flow: ControlFlow<B>,
}

/// sqlparser takes only sized visitors.
struct Dynamic<'a, V: ?Sized>(&'a mut V);

/// Implements both traits for both adapters. Clippy reports a method that a new release of sqlparser adds.
macro_rules! forward {
    ($($pre:ident, $post:ident: $node:ty;)*) => {
        forward!(Visitor: $($pre(&$node) $post(&$node))*);
        forward!(VisitorMut: $($pre(&mut $node) $post(&mut $node))*);
    };
    ($trait:ident: $($method:ident($node:ty))*) => {
        #[warn(clippy::missing_trait_methods)]
        impl<V: $trait> $trait for Caught<'_, V, V::Break> {
            type Break = ();
            $(fn $method(&mut self, node: $node) -> ControlFlow<()> {
                self.visitor.$method(node).map_break(|value| self.flow = ControlFlow::Break(value))
            })*
        }

        impl<V: $trait + ?Sized> $trait for Dynamic<'_, V> {
            type Break = V::Break;
            $(fn $method(&mut self, node: $node) -> ControlFlow<V::Break> {
                self.0.$method(node)
            })*
        }
    };
}

forward! {
    pre_visit_statement, post_visit_statement: Statement;
    pre_visit_query, post_visit_query: Query;
    pre_visit_select, post_visit_select: Select;
    pre_visit_table_factor, post_visit_table_factor: TableFactor;
    pre_visit_relation, post_visit_relation: ObjectName;
    pre_visit_expr, post_visit_expr: Expr;
    pre_visit_value, post_visit_value: ValueWithSpan;
}
