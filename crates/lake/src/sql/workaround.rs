//! The names of Milena's workarounds for bugs and gaps in DataFusion, Arrow and the SQL parser.
//!
//! Each has a file in `tests/sql/workarounds`, which describes the bug and has queries that DataFusion gets wrong. The
//! tests run that file with and without the workaround, so after an upgrade they list the code that can be deleted.
//!
//! A rewrite or rejection without a name here is part of Milena's dialect, and stays whatever DataFusion does. Its
//! tests are in `tests/sql/dialect`.

macro_rules! workarounds {
    ($($name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Workaround {
            $($name,)*
        }

        #[cfg(test)]
        impl Workaround {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

workarounds! {
    AnyWithNulls,
    CaseInList,
    CastInComparison,
    CastNames,
    CoarseTimestamps,
    ColumnAliasCase,
    ComparisonBeforeMinus,
    CorrelatedExpressionKey,
    CorrelatedFilterPullUp,
    CorrelatedNotIn,
    CountDistinctNested,
    CteColumnAliases,
    CteInArray,
    DatePlusInterval,
    DecimalModuloOne,
    DecimalToDouble,
    DistinctFromPrecedence,
    DistinctOnAggregate,
    DistinctOnKeys,
    DurationComparedWithText,
    DurationParts,
    DurationSumOverflow,
    DurationToChar,
    EmptyRangeFrame,
    ExceptIntersectAll,
    FetchFirst,
    FieldOfNullStruct,
    FieldPaths,
    FilterBelowGlobalAggregate,
    FloatPrecision,
    FloatToDecimal,
    FractionalEpochSeconds,
    GroupByConstant,
    GroupedCorrelation,
    GroupingSetPositions,
    IfNullCoercion,
    IgnoredCallClauses,
    IgnoredQueryClauses,
    IgnoredSelectClauses,
    IgnoredTableClauses,
    InListMerging,
    InSubqueryNulls,
    IncompleteTimePattern,
    IntervalComparison,
    IntervalScaling,
    JoinWithoutCondition,
    LagDefaultTruncation,
    LateralHaving,
    LateralJoinColumns,
    MapExtract,
    MissingFunctions,
    NamedWindowInheritance,
    Negation,
    NegativeZero,
    NestedValueAsText,
    NotInFilterPushdown,
    NullSafeJoinKeys,
    NullTreatmentAfterCall,
    NullableBooleanSimplification,
    NumberUnderscores,
    NumericIntervalInFrame,
    Nvl2Coercion,
    OffsetWithIgnoreNulls,
    OrderByExpressions,
    OrderedCount,
    OuterJoinUsing,
    QuantifiedSubquery,
    RangeFrameOffsets,
    RecursionProjections,
    RecursiveTermNarrowing,
    RecursiveUnionClauses,
    RegexMatchAll,
    RepeatedCte,
    ReversedListAggregates,
    RowArgument,
    RowComparison,
    ScalarSubqueryFields,
    SimilarTo,
    SlidingAggregates,
    SlidingFloatSum,
    SortBelowOffset,
    SortBesideScalarSubquery,
    SortInCorrelatedSubquery,
    SortKeyElimination,
    StaleConstants,
    StaleUniqueKeys,
    SubqueryDecorrelation,
    SumBesideDistinct,
    TableFunctionIdentity,
    TableSample,
    TextComparedWithDecimal,
    TimePlusInterval,
    TimestampLiteralRange,
    TimestampSeries,
    TimestampTextRange,
    ToTimestampZone,
    TrimArguments,
    TryCastInComparison,
    UnsignedLengths,
    UnsignedRanks,
    UsingKeyInWhere,
    UsingWildcard,
    WindowLimits,
    YearComparison,
}

#[cfg(test)]
thread_local! {
    /// The workaround that the test on this thread has disabled. DataFusion's extension points pass no context that
    /// could carry it to every rule.
    pub(super) static DISABLED: std::cell::Cell<Option<Workaround>> = const { std::cell::Cell::new(None) };
}

impl Workaround {
    /// Only a test can disable a workaround.
    #[cfg(not(test))]
    pub(super) fn is_enabled(self) -> bool {
        true
    }

    #[cfg(test)]
    pub(super) fn is_enabled(self) -> bool {
        DISABLED.get() != Some(self)
    }

    /// Runs a rewrite, if the workaround is enabled.
    pub(super) fn run(self, rewrite: impl FnOnce()) {
        if self.is_enabled() {
            rewrite();
        }
    }

    /// Runs a check that may find a reason to reject a query, if the workaround is enabled.
    pub(super) fn check<T>(self, check: impl FnOnce() -> Option<T>) -> Option<T> {
        if self.is_enabled() { check() } else { None }
    }
}
