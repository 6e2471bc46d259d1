//! The engine runs a query of `WITH` once for each use. If ties, chance or the order of a sum decide about its rows,
//! the uses would see different ones. So such a query runs first, and its rows become a table.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use datafusion::{
    common::{
        Result, TableReference,
        tree_node::{Transformed, TreeNode as _, TreeNodeRecursion},
    },
    datasource::{cte_worktable::CteWorkTable, provider_as_source, source_as_provider},
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{Distinct, Expr, LogicalPlan, LogicalPlanBuilder, SubqueryAlias},
    sql::sqlparser::ast,
};

use crate::sql::{Workaround, walk::Walk as _};

pub(super) mod rows;

/// A query of `WITH`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(in crate::sql) struct Definition {
    query: SubqueryAlias,
    /// The addresses of its tables. To the engine, two calls of a table function are equal whatever their arguments.
    tables: Vec<usize>,
}

impl Definition {
    fn of(plan: &LogicalPlan) -> Option<Self> {
        let LogicalPlan::SubqueryAlias(query) = plan else { return None };
        let mut tables = Vec::new();
        _ = plan.apply_with_subqueries(|plan| {
            if let LogicalPlan::TableScan(scan) = plan {
                tables.push(Arc::as_ptr(&scan.source).addr());
            }
            Ok(TreeNodeRecursion::Continue)
        });
        Some(Self { query: query.clone(), tables })
    }

    pub(in crate::sql) fn plan(&self) -> LogicalPlan {
        LogicalPlan::SubqueryAlias(self.query.clone())
    }
}

/// The queries that have run, each with the scan of its rows.
#[derive(Default)]
pub(in crate::sql) struct Shared(HashMap<Definition, LogicalPlan>);

impl Shared {
    /// The queries that have to run first, in that order.
    pub(in crate::sql) fn find(statement: &ast::Statement, plan: &LogicalPlan) -> Result<Vec<Definition>> {
        let mut names = Names(Vec::new());
        _ = statement.walk(&mut names);
        let is_explain = matches!(statement, ast::Statement::Explain { .. });
        if names.0.is_empty() || is_explain || !Workaround::RepeatedCte.is_enabled() {
            return Ok(Vec::new());
        }
        let candidate = |plan: &LogicalPlan| {
            let is_named = |query: &SubqueryAlias| names.0.iter().any(|name| name == query.alias.table());
            let is_named = matches!(plan, LogicalPlan::SubqueryAlias(query) if is_named(query));
            (is_named && may_differ(plan) && stands_alone(plan)).then(|| Definition::of(plan)).flatten()
        };
        let (mut uses, mut order) = (HashMap::<_, usize>::new(), indexmap::IndexSet::new());
        plan.clone().transform_down_up_with_subqueries(
            |plan| {
                let count =
                    candidate(&plan).map(|query| *uses.entry(query).and_modify(|count| *count += 1).or_insert(1));
                // What is within it runs only once.
                let next = if count > Some(1) { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue };
                Ok(Transformed::new(plan, false, next))
            },
            |plan| {
                order.extend(candidate(&plan));
                Ok(Transformed::no(plan))
            },
        )?;
        // Each round of a recursion is a use.
        plan.apply_with_subqueries(|plan| {
            let LogicalPlan::RecursiveQuery(recursion) = plan else { return Ok(TreeNodeRecursion::Continue) };
            recursion.recursive_term.apply_with_subqueries(|plan| {
                uses.extend(candidate(plan).map(|query| (query, 2)));
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Ok(order.into_iter().filter(|query| uses.get(query).is_some_and(|count| *count > 1)).collect())
    }

    /// Lets a plan read the rows of those that have run.
    pub(in crate::sql) fn apply(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.0.is_empty() {
            return Ok(plan);
        }
        let replace = |plan| match Definition::of(&plan).and_then(|query| self.0.get(&query)) {
            Some(scan) => Ok(Transformed::yes(scan.clone())),
            None => Ok(Transformed::no(plan)),
        };
        Ok(plan.transform_down_with_subqueries(replace)?.data)
    }

    pub(in crate::sql) async fn keep(
        &mut self,
        definition: Definition,
        stream: SendableRecordBatchStream,
        context: &TaskContext,
    ) -> Result<()> {
        let table = provider_as_source(Arc::new(rows::Table::collect(stream, context).await?));
        // The engine tells scans apart by their names, and runs equal subqueries once.
        let scan = LogicalPlanBuilder::scan(TableReference::bare(format!("with {}", self.0.len())), table, None)?;
        let scan = scan.alias(definition.query.alias.clone())?.build()?;
        self.0.insert(definition, scan);
        Ok(())
    }
}

/// The names that `WITH` gives.
struct Names(Vec<String>);

impl ast::Visitor for Names {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        self.0.extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|it| it.alias.name.value.clone()));
        ControlFlow::Continue(())
    }
}

fn may_differ(plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Aggregate, Limit, Window};
    let walk = plan.apply_with_subqueries(|plan| {
        let picks = matches!(plan, Limit(_) | Window(_) | Aggregate(_) | LogicalPlan::Distinct(Distinct::On(_)));
        let differs = picks || plan.expressions().iter().any(Expr::is_volatile);
        Ok(if differs { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(walk, Ok(TreeNodeRecursion::Stop))
}

/// Whether it needs neither an outer row, nor the last round of a recursion around it.
fn stands_alone(plan: &LogicalPlan) -> bool {
    let walk = plan.apply(|plan| {
        Ok(match plan {
            LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_) => TreeNodeRecursion::Jump,
            LogicalPlan::TableScan(scan) if source_as_provider(&scan.source)?.is::<CteWorkTable>() => {
                TreeNodeRecursion::Stop
            }
            _ if plan.contains_outer_reference() => TreeNodeRecursion::Stop,
            _ => TreeNodeRecursion::Continue,
        })
    });
    matches!(walk, Ok(TreeNodeRecursion::Continue | TreeNodeRecursion::Jump))
}
