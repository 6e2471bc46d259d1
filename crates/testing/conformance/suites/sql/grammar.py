"""Draws queries that have one right answer, and that mean the same to Milena and to DuckDB.

Doubles are multiples of a quarter, so their sums do not depend on an order. What is not exact, such as `avg`, is only
shown in the answer. Whatever picks rows by their order sorts by all their columns.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeVar

T = TypeVar("T")

KINDS = ["int", "int", "int", "text", "text", "double", "decimal", "bool", "date", "time"]
NUMBERS = ["int", "int", "double", "decimal"]

CONSTANTS = {
    "int": ["0", "1", "2", "3", "5", "10", "(-1)"],
    "double": ["0.5::DOUBLE", "2.25::DOUBLE", "(-1.5)::DOUBLE", "3::DOUBLE"],
    "decimal": ["'1.50'::DECIMAL(9, 2)", "'0.25'::DECIMAL(9, 2)", "3::DECIMAL(9, 2)", "0.5", "(-2.25)"],
    "text": ["'DE'", "'FR'", "''", "'ann'", "'b'"],
    "bool": ["true", "false"],
    "date": ["DATE '2024-03-01'", "DATE '2024-02-29'", "DATE '2024-03-03'"],
    "time": ["TIMESTAMPTZ '2024-03-01 00:00:00Z'", "TIMESTAMPTZ '2024-03-02 12:30:00Z'"],
}

# A word in braces stands for an expression of that kind.
FORMS = {
    "int": [
        *["({int} + {int})", "({int} - {int})", "({int} * 2)", "({int} % 3)", "(- {int})", "abs({int})"],
        *["length({text})", "strpos({text}, 'n')", "floor({double})::BIGINT", "{bool}::INT", "({date} - {date})"],
        *["extract(hour FROM {time})", "extract(dow FROM {date})", "extract(month FROM {time})"],
        *["TRY_CAST({text} AS BIGINT)", "extract(hour FROM {time} AT TIME ZONE 'Asia/Tokyo')"],
        *["{double}::BIGINT", "{decimal}::BIGINT"],
        *["extract(epoch FROM {time} - {time})::BIGINT", "extract(day FROM {time} - {time})"],
    ],
    "double": [
        *["({double} + {double})", "({double} - {int})", "({double} * 2)", "({int} / 4)", "abs({double})"],
        *["round({double})", "ceil({double})", "{int}::DOUBLE", "{decimal}::DOUBLE", "(- {double})"],
        *["({double} * 0.5)", "({decimal} + {double})", "coalesce({decimal}, {double})"],
    ],
    "decimal": [
        *["{double}::DECIMAL(14, 6)", "({decimal} + {int})", "({decimal} - {decimal})", "abs({decimal})"],
        *["({int} * 0.25)", "ceil({decimal})"],
    ],
    "text": [
        *["upper({text})", "lower({text})", "({text} || {text})", "substr({text}, 1, 1)", "left({text}, 2)"],
        *["concat({text}, {int})", "concat_ws('-', {text}, {text})", "{int}::TEXT", "{date}::TEXT", "trim({text})"],
        "{time}::TEXT",
        *["replace({text}, 'n', 'x')", "split_part({text}, 'n', 1)"],
    ],
    "bool": [
        *["({bool} AND {bool})", "({bool} OR {bool})"] * 4,
        *["(NOT {bool})", "({bool} IS TRUE)", "({bool} IS NOT FALSE)", "({text} LIKE '%n%')", "({text} ILIKE 'd_')"],
        *["({text} NOT LIKE 'D%')", "({int} < {double})", "({decimal} = {int})", "({date} <= {time})"],
        *["({time} > '2024-03-02')", "({date} = '2024-03-01')", "({double} >= 1.5)", "({decimal} < 1.5)"],
        *["starts_with({text}, {text})", "({time} < '9999-12-31')", "({time} - {time} > '30 hours')"],
        *["({int} = ANY([{int}, {int}]))", "({text} ~ '^.n.*')", "({decimal} <= {double})"],
    ],
    "date": [
        "{time}::DATE",
        "({date} + 1)",
        "({date} - 2)",
        "date_trunc('week', {date})::DATE",
        "({time} AT TIME ZONE 'America/Lima')::DATE",
    ],
    "time": [
        *["date_trunc('day', {time})", "date_trunc('hour', {time})", "({time} + INTERVAL '90 minutes')"],
        *["({time} - INTERVAL '1 month')", "{date}::TIMESTAMPTZ", "to_timestamp(1709251200 + {int}::BIGINT * 3600)"],
        *["({time} + {int} * INTERVAL '1 day')", "({time} - INTERVAL '5 hours' / 2)"],
    ],
}

COMPARISONS = ["=", "=", "=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM", "IS NOT DISTINCT FROM"]
JOINS = ["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]
FRAMES = [
    "ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    "ROWS 2 PRECEDING",
    "ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING",
    "ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
]


@dataclass(frozen=True)
class Value:
    sql: str
    kind: str


Scope = list[Value]


@dataclass(frozen=True)
class Query:
    sql: str
    # Its columns are named c0, c1 and so on.
    kinds: list[str]
    is_ordered: bool = False
    # What else it can be sorted by.
    keys: list[str] = field(default_factory=list)


class Grammar:
    """`tables` has the columns of each table, with `{}` for its alias."""

    def __init__(self, seed: int, tables: dict[str, Scope]) -> None:
        self.draw = random.Random(seed)
        self.tables = dict(tables)
        self.names = 0
        # Each join multiplies the rows.
        self.joins = 2

    def chance(self, percent: int) -> bool:
        return self.draw.randrange(100) < percent

    def name(self) -> str:
        self.names += 1
        return f"t{self.names}"

    def some(self, most: int, make: Callable[[], T]) -> list[T]:
        return [make() for _ in range(self.draw.randint(1, most))]

    def kind(self, scope: Scope) -> str:
        return self.draw.choice(scope).kind if scope and self.chance(85) else self.draw.choice(KINDS)

    def constant(self, kind: str) -> str:
        constant = self.draw.choice(CONSTANTS[kind])
        return f"nullif({constant}, {constant})" if self.chance(5) else constant

    def expression(self, kind: str, scope: Scope, depth: int = 1) -> str:
        columns = [it.sql for it in scope if it.kind == kind]
        if depth <= 0 or (columns and self.chance(45)):
            return self.draw.choice(columns) if columns and self.chance(90) else self.constant(kind)
        if kind == "bool" and self.chance(55):
            return self.test(scope, depth)
        same = "{" + kind + "}"
        choices = [
            f"CASE WHEN {{bool}} THEN {same} ELSE {same} END",
            f"CASE WHEN {{bool}} THEN {same} END",
            f"CASE {{int}} WHEN 1 THEN {same} WHEN 2 THEN {same} END",
            *[f"{function}({same}, {same})" for function in ["coalesce", "coalesce", "nullif", "greatest", "least"]],
        ]
        first, *rest = self.draw.choice(choices if self.chance(35) else FORMS[kind]).split("{")
        parts = (part.split("}") for part in rest)
        return first + "".join(self.expression(inner, scope, depth - 1) + text for inner, text in parts)

    def test(self, scope: Scope, depth: int = 1) -> str:
        kind = self.kind(scope)
        left, negation = self.expression(kind, scope, depth - 1), self.draw.choice(["", "", "NOT "])

        def operand() -> str:
            return self.constant(kind) if self.chance(60) else self.expression(kind, scope, depth - 1)

        match self.draw.randrange(7):
            case 0:
                return f"({left} IS {negation}NULL)"
            case 1:
                return f"({left} {negation}IN ({', '.join(self.some(5, operand))}))"
            case 2:
                return f"({left} {negation}BETWEEN {operand()} AND {operand()})"
        return f"({left} {self.draw.choice(COMPARISONS)} {operand()})"

    def value(self, scope: Scope, kind: str | None = None) -> Value:
        kind = kind or self.kind(scope)
        return Value(self.expression(kind, scope, self.draw.choice([0, 0, 1, 1, 2])), kind)

    def link(self, left: Scope, right: Scope, operators: list[str]) -> str:
        shared = [it.kind for it in left if any(other.kind == it.kind for other in right)] or ["int"]
        kind = self.draw.choice(shared)
        one, other = (self.expression(kind, side, int(self.chance(15))) for side in (left, right))
        return f"{one} {self.draw.choice(operators)} {other}"

    def table(self, depth: int) -> tuple[str, Scope]:
        alias = self.name()
        if depth > 0 and self.chance(8):
            source, scope = self.source(depth - 1)
            item, other = self.value(scope), self.value(scope)
            items = f"[{item.sql}, {self.value(scope, item.kind).sql}]"
            key = self.draw.choice([it.sql for it in scope])
            sql = f"SELECT unnest({items}) AS c0, {other.sql} AS c1 FROM {source}"
            if self.chance(50):
                other = next(it for it in scope if it.sql == key)
                lists = f"SELECT array_agg({item.sql}) AS l, {key} AS c1 FROM {source} GROUP BY {key}"
                sql = f"SELECT unnest(l) AS c0, c1 FROM ({lists})"
            return f"({sql}) {alias}", [Value(f"{alias}.c0", item.kind), Value(f"{alias}.c1", other.kind)]
        if depth > 0 and self.chance(60):
            query = self.query(depth - 1)
            return f"({query.sql}) {alias}", [Value(f"{alias}.c{at}", kind) for at, kind in enumerate(query.kinds)]
        name = self.draw.choice(list(self.tables))
        return f"{name} {alias}", [Value(it.sql.format(alias), it.kind) for it in self.tables[name]]

    def source(self, depth: int) -> tuple[str, Scope]:
        sql, scope = self.table(depth)
        while self.joins and self.chance(35):
            self.joins -= 1
            if self.chance(8):
                alias, (inner, own) = self.name(), self.table(0)
                kind = self.kind(own)
                value = self.aggregate(own, kind) if self.chance(60) else self.expression(kind, own)
                inner = f"SELECT {value} AS c0 FROM {inner} WHERE {self.link(own, scope, ['='])}"
                sql += f" {self.draw.choice(['JOIN', 'LEFT JOIN'])} LATERAL ({inner}) {alias} ON true"
                scope = [*scope, Value(f"{alias}.c0", kind)]
                continue
            other, own = self.table(depth)
            if " JOIN " not in sql and scope[0].kind == own[0].kind and self.chance(30):
                names = [it[0].sql.split(".")[1] for it in (scope, own)]
                if names[0] == names[1]:
                    sql += f" {self.draw.choice(JOINS[:4])} {other} USING ({names[0]})"
                    scope = [*scope, *own, Value(names[0], own[0].kind)]
                    break
            on = self.link(scope, own, ["="] * 12 + COMPARISONS)
            scope = scope + own
            on += f" {self.draw.choice(['AND', 'AND', 'OR'])} {self.test(scope)}" if self.chance(35) else ""
            sql += f" {self.draw.choice(JOINS)} {other} ON {on}"
        return sql, scope

    def subquery(self, outer: Scope, depth: int, operators: list[str], correlated: int) -> tuple[str, Scope]:
        """All that follows its list."""
        table, scope = self.table(depth)
        tests = [self.link(scope, outer, operators)] * self.chance(correlated) + [self.test(scope)] * self.chance(50)
        return f"FROM {table}" + (f" WHERE {' AND '.join(tests)}" if tests else ""), scope

    def scalar(self, outer: Scope, kind: str, depth: int) -> str:
        rest, scope = self.subquery(outer, depth, ["="], 65)
        value = self.aggregate(scope, kind)
        if self.chance(25):
            value = f"coalesce({value}, {self.constant(kind)})"
        if self.chance(10):
            rest += f" HAVING count(*) > {self.draw.choice(['0', '1', self.expression('int', outer)])}"
        return f"(SELECT {value} {rest})"

    def condition(self, scope: Scope, depth: int) -> str:
        if depth <= 0 or self.chance(60):
            return self.expression("bool", scope, 2) if self.chance(50) else self.test(scope, 2)
        left = self.value(scope)
        match self.draw.randrange(5):
            case 0 | 1:
                rest = self.subquery(scope, depth - 1, COMPARISONS, 90)[0]
                return f"{self.draw.choice(['', 'NOT '])}EXISTS (SELECT 1 {rest})"
            case 2 | 3:
                negation = self.draw.choice(["", "", "NOT "])
                rest, inner = self.subquery(scope, depth - 1, COMPARISONS, 0 if negation else 30)
                return f"{left.sql} {negation}IN (SELECT {self.expression(left.kind, inner)} {rest})"
        return f"({left.sql} {self.draw.choice(COMPARISONS)} {self.scalar(scope, left.kind, depth - 1)})"

    def order(self, keys: list[str]) -> str:
        ways = ["", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST"]
        return "ORDER BY " + ", ".join(key + self.draw.choice(ways) for key in self.draw.sample(keys, len(keys)))

    def aggregate(self, scope: Scope, kind: str, *, in_window: bool = False) -> str:
        def column(of: str) -> str:
            # Without a column of its own, an aggregate may belong to an outer query.
            return self.expression(of, scope, self.draw.choice([0, 0, 1]))

        distinct = "DISTINCT " if not in_window and self.chance(25) else ""
        own = column("int" if kind == "rough" else kind)
        forms = [f"min({own})", f"max({own})"]
        match kind:
            case "rough":
                number = column(self.draw.choice(["int", "double"]))
                forms = [f"avg({distinct}{number})", f"median({number})", f"var_pop({number})", f"var_samp({number})"]
            case "int":
                forms += ["count(*)", "count(*)", f"count({distinct}{column(self.kind(scope))})"]
                forms += [f"sum({distinct}{own})"] * 2
            case "double" | "decimal":
                forms += [f"sum({distinct}{own})"] * 2
            case "bool":
                forms = [f"bool_and({own})", f"bool_or({own})"]
            case "text" if not in_window and any(it.sql == own for it in scope):
                forms += [f"string_agg({distinct}{own}, ',' {self.order([own])})"]
        return self.draw.choice(forms) + (f" FILTER (WHERE {self.test(scope)})" if self.chance(15) else "")

    def window(self, scope: Scope, kind: str, total: list[str]) -> str:
        """`total` is an order in which only equal rows are peers, or empty."""
        keys = [it.sql for it in self.some(2, lambda: self.draw.choice(scope))]
        within = f"PARTITION BY {self.draw.choice(scope).sql} " if self.chance(60) else ""
        value = self.expression(kind, scope, 0)
        if total:
            order, frame = self.order(total), self.draw.choice(FRAMES)
            picks = [f"first_value({value})", f"last_value({value})", f"nth_value({value}, 2)"]
            framed = [f"{it} OVER ({within}{order} {frame})" for it in picks]
            framed += [f"{self.aggregate(scope, kind, in_window=True)} OVER ({within}{order} {frame})"] * 3
            calls = [f"lag({value})", f"lead({value}, 2)"] + ["row_number()", "row_number()", "ntile(3)"] * (
                kind == "int"
            )
            return self.draw.choice(framed + [f"{it} OVER ({within}{order})" for it in calls])
        if kind == "int" and self.chance(40):
            return f"{self.draw.choice(['rank', 'dense_rank'])}() OVER ({within}{self.order(keys)})"
        order = self.order(keys) if self.chance(60) else ""
        numbers = [it.sql for it in scope if it.kind == "int"]
        if numbers and self.chance(15):
            order = f"{self.order([self.draw.choice(numbers)])} RANGE BETWEEN 2 PRECEDING AND 1 FOLLOWING"
        return f"{self.aggregate(scope, kind, in_window=True)} OVER ({within}{order})"

    def grouped(self, scope: Scope, kinds: list[str | None]) -> tuple[Scope, str]:
        """What the list may use, and the clauses."""
        # A constant as a key would be taken for a position.
        keys = [it for it in self.some(3, lambda: self.value(scope)) if any(own.sql in it.sql for own in scope)]
        keys = list(dict.fromkeys(keys)) if self.chance(80) else []
        kinds = [kind or self.kind(scope) for kind in kinds]
        after = keys + [Value(self.aggregate(scope, kind), kind) for kind in kinds if kind != "rough"]
        names = [key.sql for key in keys]
        listed = ", ".join(names)
        if keys and self.chance(20) and all(key in scope for key in keys):
            sets = f"GROUPING SETS (({listed}), ({names[0]}), ())"
            listed = self.draw.choice([f"ROLLUP ({listed})", f"CUBE ({listed})", sets])
            after.append(Value(f"grouping({names[-1]})", "int"))
        clauses = f" GROUP BY {listed}" if keys else ""
        if self.chance(25):
            clauses += f" HAVING {self.test([*after, Value('count(*)', 'int')])}"
        return after if keys else [*after, Value("count(*)", "int")], clauses

    def select(self, depth: int, wanted: list[str] | None, *, is_answer: bool = False) -> Query:
        source, scope = self.source(depth)
        tests = self.some(2, lambda: self.condition(scope, depth)) if self.chance(55) else []
        rest = f"FROM {source}" + (" WHERE " + self.draw.choice([" AND ", " OR "]).join(tests) if tests else "")
        kinds: list[str | None] = [*wanted] if wanted else self.some(4, lambda: None)
        visible, is_grouped = scope, self.chance(40)
        if is_grouped:
            visible, clauses = self.grouped(scope, kinds)
            rest += clauses
        values = [self.value(visible, kind) for kind in kinds]
        at = self.draw.randrange(len(values))
        kind = values[at].kind
        if is_grouped and " GROUP BY " not in clauses:
            values[at] = Value(self.aggregate(scope, kind), kind)
        elif self.chance(25):
            total = [it.sql for it in visible] if len(visible) < 7 and self.chance(70) else []
            values[at] = Value(self.window(visible, kind, total), kind)
        elif depth > 0 and not is_grouped and self.chance(15):
            values[at] = Value(self.scalar(scope, kind, depth - 1), kind)
        if is_answer and is_grouped and self.chance(30):
            values.append(Value(self.aggregate(scope, "rough"), "rough"))
            distinct = ""
        else:
            distinct = "DISTINCT " if self.chance(15) else ""
        listed = ", ".join(f"{value.sql} AS c{at}" for at, value in enumerate(values))
        # A constant would be taken for a position.
        hidden = [] if distinct else [it.sql for it in visible if "." in it.sql or "(*)" in it.sql]
        return Query(f"SELECT {distinct}{listed} {rest}", [value.kind for value in values], keys=hidden)

    def query(self, depth: int, *, is_answer: bool = False) -> Query:
        if self.chance(15):
            first = self.select(depth, None)
            operator = self.draw.choice(["UNION", "UNION ALL", "UNION ALL", "INTERSECT", "EXCEPT"])
            query = Query(f"{first.sql} {operator} {self.select(depth - 1, first.kinds).sql}", first.kinds)
            if self.chance(25):
                operator = self.draw.choice(["UNION", "UNION ALL", "INTERSECT", "EXCEPT"])
                query = Query(f"{query.sql} {operator} {self.select(0, first.kinds).sql}", first.kinds)
        else:
            query = self.select(depth, None, is_answer=is_answer)
        if "rough" in query.kinds or self.chance(40 if is_answer else 65):
            return query
        columns = [f"c{at}" for at in range(len(query.kinds))]
        if self.chance(15):
            rest = self.order(columns[1:]).removeprefix("ORDER BY ")
            order = f"{self.order(columns[:1])}, {rest}".removesuffix(", ")
            return Query(f"SELECT DISTINCT ON (c0) * FROM ({query.sql}) {self.name()} {order}", query.kinds, True)
        if self.chance(20):
            columns = [str(at + 1) for at in range(len(query.kinds))]
        columns += self.draw.sample(query.keys, min(len(query.keys), self.draw.randrange(3)))
        limit = self.draw.choice([" LIMIT 1", " LIMIT 3", " LIMIT 7", " LIMIT 4 OFFSET 2", " OFFSET 1"])
        limit *= self.chance(50 if is_answer else 85)
        return Query(f"{query.sql} {self.order(columns)}{limit}", query.kinds, True)

    def statement(self) -> Query:
        depth, head = self.draw.choice([0, 1, 1, 1, 2]), ""
        if self.chance(15):
            shared = self.query(max(depth - 1, 0))
            self.tables["shared"] = [Value(f"{{0}}.c{at}", kind) for at, kind in enumerate(shared.kinds)]
            head = f"WITH shared AS ({shared.sql}) "
        query = self.query(depth, is_answer=True)
        return Query(head + query.sql, query.kinds, query.is_ordered)
