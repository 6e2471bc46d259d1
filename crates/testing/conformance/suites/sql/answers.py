"""Is each committed record one row? DuckDB answers the same queries over the same records."""

import json
import random
import re
import urllib.request
from decimal import Decimal
from typing import Any

import duckdb
from testkit import Wrong, until

from programs import Record, Row, Site, expect, expect_in, plain, send

START = 1_700_000_000_000
PARTITIONS = 3

QUERIES = [
    "SELECT country, sum(amount) AS total, count(*) AS n, min(id) AS low FROM orders GROUP BY country",
    "SELECT sum(big) AS total, max(huge) AS high, sum(huge) AS all_huge, avg(amount) AS mean FROM orders",
    "SELECT customer.address.city AS city, count(customer.name) AS n FROM orders GROUP BY 1",
    "SELECT items[1]['sku'] AS sku, sum(items[1]['price']) AS total FROM orders GROUP BY 1",
    "SELECT item['sku'] AS sku, count(*) AS n FROM (SELECT unnest(items) AS item FROM orders) GROUP BY 1",
    "SELECT id, note, paid, customer, items FROM orders WHERE id % 97 = 0",
    "SELECT id, sum(amount) OVER (PARTITION BY country ORDER BY id) AS so_far FROM orders WHERE id % 50 = 0",
    "SELECT count(*) AS n FROM orders a JOIN orders b ON a.id = b.id + 1 WHERE a.country = b.country",
    (
        "SELECT count(DISTINCT note) AS notes, count(paid) AS n FROM orders WHERE amount > (SELECT "
        "avg(amount) FROM orders)"
    ),
    "SELECT country, sum(amount * 2 - 1) AS total FROM orders GROUP BY country HAVING sum(amount) > 10",
    (
        "SELECT sum(CASE WHEN paid THEN 1 ELSE 0.5 END * amount) AS total, count(DISTINCT round(amount "
        "/ 999e0)) AS n FROM orders"
    ),
    (
        "SELECT amount % 3 + 1 AS k, count(*) AS n FROM orders WHERE round(amount / 999e0) = 0 GROUP BY "
        "ROLLUP (amount % 3 + 1)"
    ),
    "SELECT count(*) AS n FROM orders WHERE (amount / 10e0)::DECIMAL(9, 1)::DECIMAL(9, 0) = 3",
    (
        "SELECT id, avg(CASE id WHEN 0 THEN 1e20 ELSE id END) OVER (ORDER BY id ROWS 2 PRECEDING) AS m "
        "FROM orders WHERE id < 9"
    ),
    "SELECT country, count(DISTINCT note) AS notes, sum(amount) AS total FROM orders GROUP BY country",
    "SELECT items[1].sku AS sku, count(*) AS n FROM orders GROUP BY items[1].sku",
    "SELECT count(*) AS n FROM orders WHERE (amount / 10)::REAL = 19.9",
    "SELECT count(*) AS n FROM orders WHERE DATE '2020-01-01' < DATE '2020-01-01' + INTERVAL '12 hours'",
    "SELECT id / 2 AS half, amount / 7 AS part FROM orders WHERE id < 9",
    "SELECT amount / 100 AS k, sum(amount) / count(*) AS mean FROM orders GROUP BY amount / 100",
    "SELECT count(*) AS n FROM orders WHERE TRY_CAST(big AS INT) > 1 OR TRY_CAST(id * 99 AS SMALLINT) > 1",
    "SELECT count(*) AS n FROM orders WHERE amount IN (1, 2) AND amount NOT IN (1, NULL)",
    "SELECT count(*) AS n FROM orders WHERE NOT (amount IN (1, 2, 7, 8) AND amount IN (3, 4, 5, 6))",
    "SELECT count(*) AS n FROM orders WHERE amount NOT IN (1, 2, 7, 8) OR amount NOT IN (3, 4, 5, 6)",
    "SELECT count(amount IN (1, 2, 7, 8) AND amount IN (3, 4, 5, 6)) AS n, count(country ~ '.*') AS m FROM orders",
    "SELECT paid AND id > 5 AS k, NOT paid AS l, count(*) AS n FROM orders GROUP BY 1, 2 HAVING NOT count(*) IN (1, 2)",
    (
        "SELECT count(*) AS n FROM orders WHERE id NOT IN (SELECT amount FROM orders WHERE amount > 9) "
        "AND (paid OR id IN (SELECT 1))"
    ),
    "SELECT a.id, count(b.id) AS n FROM orders a LEFT JOIN orders b ON b.amount > a.id WHERE a.id < 700 GROUP BY 1",
    "WITH t(x, Y) AS (SELECT id AS orderId, paid FROM orders ORDER BY orderId LIMIT 5) SELECT x, Y FROM t",
    "SELECT max(x) AS m FROM (SELECT a.id, b.id FROM orders a JOIN orders b ON a.id = b.amount) t(x, y)",
    "WITH RECURSIVE r(N) AS (SELECT 1 AS Start UNION ALL SELECT N + 1 FROM r WHERE N < 3) SELECT * FROM r",
    (
        "WITH RECURSIVE r(n, fee) AS (SELECT 1, 0::DECIMAL(9, 2) UNION ALL "
        "SELECT n + 1, 0.5::DECIMAL(9, 2) FROM r WHERE n < 3) SELECT * FROM r"
    ),
    *(
        f"WITH o AS (SELECT id, paid AS name, customer FROM orders), a AS (SELECT {items} FROM o) SELECT {used} FROM a"
        for items, used in [
            ("customer.name, *", "id, name"),
            ("*, customer.name", "id, name"),
            ("customer.name, id, name", "id, name"),
            ("* EXCLUDE (name), customer.name", "*"),
            ("o.*, customer.address.city", "*"),
        ]
    ),
    "SELECT name, count(*) AS n FROM (SELECT *, customer.name FROM orders) GROUP BY ROLLUP (1)",
    (
        "SELECT id, count(*) OVER (ORDER BY d RANGE INTERVAL '1 month' PRECEDING) AS n "
        "FROM (SELECT id, (DATE '2024-01-01' + id::INT)::DATE AS d FROM orders ORDER BY id LIMIT 500)"
    ),
    "SELECT id FROM (SELECT id, items[1].price FROM (SELECT *, -id AS price FROM orders) ORDER BY price * 2 LIMIT 5)",
    "SELECT id, customer.name FROM (SELECT *, -id AS name FROM orders) ORDER BY name + 1, name LIMIT 5",
    "SELECT x.name FROM range(20) r(n), LATERAL (SELECT *, customer.name FROM orders WHERE orders.id = r.n) x",
    "SELECT id, * EXCLUDE (id) FROM (SELECT id, paid FROM orders) ORDER BY id LIMIT 3",
    "SELECT amount % 7 AS a, id FROM orders WHERE amount > 0 ORDER BY ALL DESC LIMIT 5",
    *(
        f"SELECT {items} FROM (SELECT id, paid, (DATE '2030-01-01' + id::INT)::TIMESTAMP - TIMESTAMP '2000-01-01' AS d "
        f"FROM orders) {rest}"
        for items, rest in [
            ("round(extract(epoch FROM avg(d)))::BIGINT AS a", ""),
            ("paid, round(extract(epoch FROM avg(d)))::BIGINT AS a", "GROUP BY paid"),
            ("id, round(extract(epoch FROM avg(d) OVER (ORDER BY id ROWS 19 PRECEDING)))::BIGINT AS a", ""),
        ]
    ),
    "SELECT '1.256'::DECIMAL(9, 2) AS a, t::DECIMAL(9, 1) AS b FROM (VALUES ('1.26')) v(t)",
    "SELECT sum(1) = '1' AS a",
    (
        "SELECT extract(hour FROM t + INTERVAL '5 hours') AS a, extract(hour FROM t - INTERVAL '25 hours') AS b, "
        "t < INTERVAL '3 hours' + t AS c FROM (VALUES (TIME '22:00:00'), (TIME '00:30:00'), (NULL)) v(t)"
    ),
    (
        "WITH j AS (SELECT t -> 'n' AS n, t -> 'o' ->> 'a' AS a, t ->> 's' ->> 'b' AS b FROM (VALUES "
        """('{"n": 10, "o": {"a": "x"}, "s": "{\\"b\\": 1}"}'), ('{"n": 2.5}'), ('{}')) v(t)) """
        "SELECT n::DOUBLE AS n, n::TEXT AS t, a, b FROM j"
    ),
    (
        "SELECT extract(epoch FROM try_cast(t AS TIMESTAMP))::BIGINT AS a, try_cast(t AS DATE)::TEXT AS b FROM (VALUES "
        "('2024-03-10T12:30'), (' 2024-03-10 12:30 '), ('2024-03-10 12:30:05'), ('2024-03-10'), ('soon')) v(t)"
    ),
    "SELECT id, items[array_length(items)].sku AS sku FROM orders",
    "SELECT sign(amount - 9)::INT AS s, count(*) AS n FROM orders GROUP BY 1",
    "WITH orders AS (SELECT 1 AS id) SELECT ARRAY[(SELECT count(*) FROM orders), 2] AS a",
    "SELECT * EXCLUDE (a), b / 1_000 AS c, 'x' || b + 1 AS d, a = b IS NULL AS e FROM (VALUES (1, 500)) v(a, b)",
    """SELECT * EXCLUDE (a), t ->> 'a' || '!' AS b FROM (VALUES (1, '{"a":"x"}')) v(a, t)""",
    "WITH RECURSIVE r(n, m) AS (SELECT 1, 1 UNION ALL SELECT n + 1, m * 2 FROM r WHERE n < 9) SELECT * FROM r",
    *(
        f"WITH RECURSIVE r(a, b) AS ({first} UNION ALL SELECT a + 1, b FROM r WHERE a < 5) SELECT * FROM r"
        for first in [
            "VALUES (1, 2)",
            "(SELECT 1 AS b, 4 AS a)",
            "SELECT * FROM (VALUES (1, 4)) v(b, a)",
            "SELECT b, a FROM (VALUES (1, 4)) v(b, a) GROUP BY b, a",
            "SELECT 1, 1 UNION ALL SELECT 2, 2",
        ]
    ),
    *(
        f"WITH RECURSIVE r(n, a, b) AS (SELECT 0, 1, 100 {union} SELECT {step}) SELECT {columns} FROM r"
        for union, step in [
            ("UNION ALL", "n + 1, b, a FROM r WHERE n < 3"),
            ("UNION", "(n + 1) % 2, (a + 1) % 3, b FROM r"),
            ("UNION", "n + 1, id::INT % 5, a FROM r JOIN orders ON id::INT % 7 = a WHERE n < 2"),
        ]
        for columns in ["n, b", "a", "count(*) AS c", "(SELECT max(b) FROM r) AS m"]
    ),
    (
        "SELECT id, rank() OVER (ORDER BY -amount) AS a, rank() OVER (ORDER BY -(id::DECIMAL(9, 2))) AS b FROM orders"
        " WHERE amount IS NOT NULL"
    ),
    (
        "SELECT count(*) AS n FROM orders WHERE to_timestamp((1517365017000 + id)::DOUBLE / 1000)"
        " = TIMESTAMPTZ '2018-01-31 02:16:57Z' + id * INTERVAL '1 millisecond'"
    ),
    "SELECT * FROM (SELECT id, amount FROM orders) z LEFT JOIN (SELECT id * 2 AS id, paid FROM orders) a USING (id)",
    "SELECT id, max(amount) AS m FROM orders WHERE id < 99 GROUP BY id ORDER BY m DESC NULLS LAST LIMIT 200",
    "SELECT id, count(*) OVER (w ORDER BY id) AS n FROM orders WHERE id < 99 WINDOW w AS (PARTITION BY country)",
    (
        "SELECT id, min(amount) OVER w AS low, max(note) OVER w AS high, stddev(amount) OVER w AS spread FROM orders "
        "WINDOW w AS (ORDER BY id ROWS 1 PRECEDING)"
    ),
    (
        "SELECT count(*) AS n FROM orders WHERE id > 99 AND NOT paid IS DISTINCT FROM true AND amount > 99 "
        "OR country IS NOT DISTINCT FROM 'DE' AND id < 500 OR id = 1"
    ),
    (
        "SELECT count(*) AS n, max(extract(epoch FROM d)) AS s, max(extract(hour FROM d)) AS h FROM (SELECT "
        "to_timestamp(id * 60.25) - to_timestamp(0) AS d FROM orders) WHERE d > INTERVAL '1 day'"
    ),
    "SELECT t FROM (SELECT sum(amount)::TEXT FROM orders GROUP BY id % 700 ORDER BY sum(amount) DESC LIMIT 3) s(t)",
    "SELECT count(DISTINCT (id / 9)::TEXT) AS a, count(DISTINCT id / 9) AS b FROM orders",
    "SELECT t FROM (SELECT DISTINCT id::TEXT FROM orders WHERE id < 20 ORDER BY id::TEXT LIMIT 3) s(t)",
    "SELECT count(*) AS n FROM orders WHERE amount / amount < 0",
    "SELECT id, amount FROM orders WHERE id < 3 UNION ALL BY NAME SELECT id, paid FROM orders WHERE id < 3",
    "SELECT id, rank() OVER (ORDER BY amount) - rank() OVER (ORDER BY id) AS d FROM orders WHERE id < 9",
    "SELECT count(*) AS n FROM generate_series(current_date - INTERVAL '2 days', current_date, INTERVAL '1 day')",
    (
        "WITH t AS (SELECT country, amount FROM orders WHERE id < 60) SELECT count(*) AS n FROM t a JOIN t b "
        "ON a.country IS NOT DISTINCT FROM b.country JOIN t c ON c.amount = a.amount"
    ),
    "SELECT count(*) AS n FROM orders WHERE id NOT IN (SELECT amount FROM orders) AND id > 1",
    "SELECT id, coalesce(amount, 0) AS amount FROM orders ORDER BY amount IS NULL DESC, id LIMIT 3",
    "SELECT * FROM (SELECT id % 9 AS k, sum(amount) AS amount FROM orders GROUP BY 1 ORDER BY max(amount), k LIMIT 3)",
    "SELECT DISTINCT upper(country) AS c FROM orders ORDER BY upper(country)",
    "SELECT count(*) AS n FROM orders a LEFT JOIN (SELECT id * 2 AS id FROM orders) b USING (id) WHERE id > 3",
    "SELECT extract(day FROM TIMESTAMP '2024-03-05' - TIMESTAMP '2024-03-01' + INTERVAL '1 hour') AS d",
    (
        "WITH a AS (SELECT country, count(*) AS n FROM orders GROUP BY 1) "
        "SELECT DISTINCT a.country FROM a JOIN orders o ON a.country = o.country"
    ),
    (
        "SELECT paid, n, count(*) AS c FROM (SELECT paid, unnest(l) AS n FROM "
        "(SELECT paid, array_agg(id % 3) AS l FROM orders GROUP BY paid)) GROUP BY paid, n"
    ),
    "SELECT count(c.address.city) AS n FROM (SELECT CASE WHEN paid THEN customer END AS c FROM orders)",
    "SELECT median(s) AS m, power(sum(s), 0.5) AS p FROM (SELECT sum(id) AS s FROM orders WHERE id < 4 GROUP BY id)",
    "SELECT count(*) AS n FROM orders a JOIN orders b ON a.items[1].price = b.id + 1",
    "SELECT name FROM (SELECT DISTINCT customer.name FROM orders ORDER BY customer.name LIMIT 3)",
    "SELECT max(extract(hour FROM (to_timestamp(id) AT TIME ZONE 'Asia/Tokyo')::TIMESTAMP)) AS h FROM orders",
    (
        "SELECT date_trunc('day', t)::TIMESTAMP::DATE::TEXT AS day, count(*) AS n "
        "FROM (SELECT to_timestamp(id * 60) AT TIME ZONE 'Asia/Tokyo' AS t FROM orders) GROUP BY 1"
    ),
    "SELECT array_agg(id ORDER BY id) AS l FROM (SELECT id FROM orders WHERE id < 4 ORDER BY id DESC) GROUP BY id > 0",
    "SELECT array_agg(id) OVER (ORDER BY id) AS l, row_number() OVER (ORDER BY id DESC) AS r FROM orders WHERE id < 4",
    "SELECT DISTINCT ON (1) country FROM orders",
    "SELECT sum(floor((id * 100)::DECIMAL(38, 18) / 100)) = sum(id) AS same FROM orders WHERE id < 98",
    "SELECT count(*) AS n FROM orders WHERE NOT amount = ANY(CASE WHEN paid THEN [id] ELSE []::BIGINT[] END)",
    "SELECT power(d, 3) AS p, 2 / d AS q FROM (SELECT (id / 4)::DECIMAL(5, 2) AS d FROM orders WHERE id IN (47, 200))",
    "SELECT count(*) AS n FROM orders WHERE NOT (3 = ANY([amount, id])) AND amount>-1+2",
    "SELECT count(*) AS n FROM (SELECT DISTINCT ON (id / 10) paid FROM orders)",
    "SELECT DISTINCT ON (customer.name) id FROM (SELECT * FROM orders) ORDER BY customer.name, id",
    "SELECT count(*) AS n FROM orders a WHERE id IN (SELECT DISTINCT amount FROM orders b WHERE b.paid <> a.paid)",
    (
        "SELECT extract(hour FROM t AT TIME ZONE 'Europe/Berlin') AS h FROM generate_series("
        "DATE '2024-01-01', TIMESTAMPTZ '2024-01-05 01:00:00Z', '1 day 12 hours'::INTERVAL) g(t)"
    ),
    "SELECT array_agg(n ORDER BY n DESC) AS l, round(exp(-400)::NUMERIC, 4) AS r FROM generate_series(1, 5) g(n)",
    (
        "SELECT sum(extract(epoch FROM t AT TIME ZONE 'Europe/Berlin')::BIGINT) AS n FROM generate_series("
        "TIMESTAMP '2024-03-30 00:30:00', TIMESTAMP '2024-10-28 00:00:00', INTERVAL '1 hour') g(t)"
    ),
    (
        "SELECT extract(hour FROM t AT TIME ZONE 'Europe/Berlin') AS h FROM generate_series("
        "TIMESTAMPTZ '2024-01-01 00:00:00Z', TIMESTAMPTZ '2024-01-01 01:00:00Z', INTERVAL '1 hour') g(t)"
    ),
    "SELECT DISTINCT ON (paid) paid, customer FROM orders ORDER BY paid DESC NULLS LAST, id DESC LIMIT 1",
    (
        "SELECT count(*) AS n FROM orders "
        "WHERE id / 100 = (id / 100)::DECIMAL(9, 2) AND 16.4::DECIMAL(9, 2) IN (16.4, 1.5)"
    ),
    "SELECT paid, sum(length(note)) + 1 AS n FROM orders GROUP BY paid HAVING sum(amount::INT) > 0",
    "SELECT sum(id::INT) AS n FROM orders UNION ALL SELECT count(*) FROM orders",
    "SELECT DISTINCT ON (customer.name) id FROM orders ORDER BY customer.name, id DESC, id",
    "SELECT count(*) AS n FROM orders a WHERE EXISTS (SELECT 1 FROM orders b WHERE b.amount = a.id ORDER BY b.id)",
    "SELECT id FROM (SELECT id FROM orders ORDER BY id DESC LIMIT 10 OFFSET 10) ORDER BY id DESC",
    (
        "SELECT a.id FROM orders a LEFT JOIN orders b ON b.id = a.id + 1 AND b.country = 'DE' "
        "ORDER BY b.country, a.id LIMIT 3"
    ),
    "SELECT country FROM orders WHERE country = 'DE' GROUP BY ROLLUP (country) ORDER BY country NULLS FIRST LIMIT 1",
    "SELECT id, paid FROM orders ORDER BY paid, paid DESC, id DESC, id LIMIT 3",
    "SELECT paid, unnest(array_agg(id)) AS n FROM orders GROUP BY paid ORDER BY paid, n DESC LIMIT 3",
    "SELECT DISTINCT ON (paid) paid, id, coalesce(amount, 999) AS amount FROM orders ORDER BY paid, amount DESC, id",
    "SELECT DISTINCT ON (lower(country)) lower(country) AS c, customer.name FROM orders ORDER BY 1, customer.name",
    (
        "SELECT id, coalesce((SELECT count(*) FROM orders b WHERE b.amount = a.id GROUP BY amount), 0) AS n "
        "FROM orders a WHERE id BETWEEN 490 AND 510"
    ),
    "SELECT x + y AS n FROM (SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM orders WHERE paid)) t(x, y)",
    "SELECT count(*) AS n FROM orders WHERE extract(year FROM to_timestamp(id)) < 9999",
    "SELECT paid, corr(1700000000 + id % 9, amount) AS c FROM orders GROUP BY paid",
    "SELECT 'k' AS k, count(*) AS n FROM orders WHERE country = 'none' GROUP BY 1",
    "SELECT count(DISTINCT (id, note)) AS n, count(DISTINCT customer) AS c, count(DISTINCT items) AS i FROM orders",
    (
        "SELECT count(try_cast(t AS DECIMAL(9, 2))) AS n, sum(try_cast(t AS DOUBLE)) AS s"
        " FROM (VALUES (''), ('-'), ('.'), ('e'), (' 12 '), ('1.5')) v(t)"
    ),
    "SELECT t, try_cast(t AS DECIMAL(30, 2)) AS n FROM (VALUES ('1e3'), ('-.25E+1'), ('125e-2'), ('1e20')) v(t)",
    "SELECT count(*) OVER (ORDER BY d RANGE INTERVAL 6 DAY PRECEDING) AS n FROM (VALUES (DATE '2024-03-05')) v(d)",
    "SELECT count(DISTINCT (id % 2, paid)) AS n FROM orders",
    "SELECT CAST(16777217 AS FLOAT(53)) - 16777216 AS n",
    *(
        f"SELECT id, {function}(nullif(id % 3, 0) IGNORE NULLS) OVER (ORDER BY id) AS v FROM orders WHERE id < 50"
        for function in ["last_value", "first_value", "lag", "lead"]
    ),
    "SELECT 7 * mod(id + 1, 2 + 1) AS k, count(DISTINCT (paid, note)) AS n FROM orders GROUP BY 1",
    "SELECT count(DISTINCT date(DATE '2020-01-01' + id * INTERVAL '1 hour')) AS n FROM orders",
    " UNION ALL ".join(
        f"(WITH t AS (SELECT {key} AS k, count(*) AS n FROM orders GROUP BY 1) "
        "SELECT k, n FROM t WHERE n = (SELECT max(n) FROM t))"
        for key in ["amount", "id % 2"]
    ),
    "SELECT (SELECT count(*) FROM generate_series(1, 5)) AS a, (SELECT count(*) FROM generate_series(1, 9)) AS b",
    (
        "SELECT count(*) AS n FROM orders a "
        "WHERE a.id % 9 IN (100, (SELECT count(*) FROM orders b WHERE b.amount = a.id), 200, 300)"
    ),
    (
        "SELECT array_agg(id ORDER BY span) AS ids "
        "FROM (VALUES (1, INTERVAL '25 hours'), (2, INTERVAL '1 day')) v(id, span)"
    ),
    "SELECT sum(ifnull((id / 4)::DECIMAL(9, 2), 0) % 1) AS n FROM orders",
    "SELECT paid, sum(id) / sum(sum(id)) OVER () AS part FROM orders GROUP BY paid",
    "SELECT substr(country, 1, 1) AS c, count(*) AS n FROM orders GROUP BY country ORDER BY substr(country, 1, 1)",
    "WITH t AS (SELECT id FROM orders ORDER BY id DESC) SELECT * FROM t LIMIT 2",
    (
        "SELECT sum(n) AS n FROM orders a, "
        "LATERAL (SELECT amount, count(*) AS n FROM orders b WHERE b.amount = a.id GROUP BY amount) l"
    ),
    "SELECT id FROM orders ORDER BY id OFFSET 3 ROWS FETCH FIRST 5 ROWS ONLY",
    "SELECT count(*) AS n FROM (SELECT id, id, id::TEXT, 1, 1 FROM orders) WHERE now() < TIMESTAMP '9999-12-31'",
    "SELECT sum(id) AS n FROM (SELECT id FROM orders ORDER BY amount, id OFFSET 99) WHERE id NOT IN (SELECT 1)",
    "SELECT id, (SELECT count(*) FROM orders b WHERE b.customer.name = 'c' || a.id) AS n FROM orders a WHERE id < 20",
    "SELECT * FROM (SELECT count(*) AS n FROM orders) WHERE (SELECT count(*) FROM orders WHERE id < 3) = 0",
    "SELECT id FROM orders WHERE id < 3 AND TIMESTAMPTZ '2024-03-01 00:00:00Z' BETWEEN '0001-01-01' AND '9999-12-31'",
    "SELECT id FROM orders WHERE id < 40 AND amount > (SELECT min(amount) FROM orders) ORDER BY -amount, id",
    "SELECT extract(epoch FROM (id || '')::INTERVAL + '1.5'::INTERVAL) AS s FROM orders WHERE id = 0",
    "SELECT count(*) AS n FROM orders WHERE to_timestamp(id) NOT IN ('9999-12-31', '1970-01-01')",
    "SELECT id FROM orders WHERE id < 9 AND id NOT IN (3, 4, 5, CASE id WHEN 1 THEN id WHEN 2 THEN 7 END)",
    "WITH r AS (SELECT id, random() AS z FROM orders) SELECT count(*) AS n FROM r a JOIN r b USING (id, z)",
    (
        "WITH r AS (SELECT id, repeat('x', 2000) || random() AS z FROM orders), s AS (SELECT * FROM r LIMIT 5000) "
        "SELECT count(*) AS n FROM s a JOIN s b USING (id) WHERE a.z = b.z AND a.z IN (SELECT z FROM r)"
    ),
    (
        "SELECT to_timestamp(id / 4)::TEXT AS a, 'at ' || to_timestamp(id)::TIMESTAMP AS b, "
        "concat(to_timestamp(id), '') AS c FROM orders WHERE id < 3"
    ),
    (
        "SELECT * FROM (WITH s AS (SELECT count(*) AS n FROM range(1, 3)) SELECT n FROM s) "
        "UNION ALL SELECT * FROM (WITH s AS (SELECT count(*) AS n FROM range(1, 100)) SELECT n FROM s) ORDER BY n"
    ),
    (
        "WITH c AS (SELECT country FROM orders WHERE id < -9 LIMIT 5) SELECT count(*) AS n "
        "FROM (SELECT country FROM c GROUP BY ROLLUP(country)) UNION ALL SELECT count(*) FROM c ORDER BY n"
    ),
    (
        "WITH c AS (SELECT l.id, random() AS r FROM orders a, LATERAL (SELECT id FROM orders b WHERE b.id = a.id) l) "
        "SELECT count(*) AS n FROM (SELECT * FROM c EXCEPT SELECT * FROM c)"
    ),
    (
        "WITH c AS (SELECT max(id) AS id FROM orders UNION ALL SELECT DISTINCT amount FROM orders) "
        "SELECT count(*) AS n FROM c a JOIN c b ON a.id = b.id"
    ),
    "SELECT -rank() OVER (ORDER BY id) AS r FROM orders WHERE id < 3 AND to_timestamp(id) < '9999-12-31'",
    (
        "SELECT extract(epoch FROM TIMESTAMP '2024-01-31' + id * INTERVAL '1 month 1 day' + INTERVAL '1 day' / 3) AS s "
        "FROM orders WHERE id < 3"
    ),
    (
        "SELECT c.id, l.n FROM orders a LEFT JOIN LATERAL (SELECT count(*) AS n FROM orders b WHERE b.amount = a.id) l "
        "ON true FULL JOIN (SELECT id FROM orders WHERE id < 3) c ON c.id = a.id WHERE c.id < 3"
    ),
    (
        "SELECT sum(id) AS n FROM (SELECT 'b' AS k, id FROM orders WHERE id < 3 UNION ALL "
        "SELECT upper('a'), id + 9 FROM orders WHERE id < 3 ORDER BY k, id LIMIT 3 OFFSET 1)"
    ),
]

COLUMNS = """{id: 'BIGINT', country: 'VARCHAR', amount: 'BIGINT', big: 'BIGINT', huge: 'HUGEINT', paid: 'BOOLEAN',
    note: 'VARCHAR', customer: 'STRUCT(name VARCHAR, address STRUCT(city VARCHAR))',
    items: 'STRUCT(sku VARCHAR, price DOUBLE)[]'}"""


def order(number: int) -> Row:
    draw = random.Random(number)
    fields = {
        "id": number,
        "country": draw.choice(["DE", "FR", "日本", None]),
        "amount": draw.randrange(-50, 500),
        "big": 2**63 - 1 - number,
        "huge": 10**30 + number,
        "paid": draw.random() < 0.5,
        "note": draw.choice(["", 'a "quote"', "line\nbreak", "tab\t\\", "😀", "2026-01-01"]),
        "customer": {"name": f"c{number % 13}", "address": {"city": draw.choice(["Köln", "Lyon", None])}},
        "items": [{"sku": f"s{draw.randrange(9)}", "price": draw.randrange(99) / 4} for _ in range(draw.randrange(3))],
    }
    return {name: value for name, value in fields.items() if name == "id" or number < 9 or draw.random() < 0.9}


def normal(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: normal(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return [normal(inner) for inner in value]
    return round(float(value), 6) if isinstance(value, float | Decimal) else value


def same_rows(what: str, found: list[Row], due: list[Row]) -> None:
    def lines(rows: list[Row]) -> list[str]:
        return sorted(json.dumps(normal(row), sort_keys=True) for row in rows)

    expect(f"the number of rows of {what}", len(found), len(due))
    for one, other in zip(lines(found), lines(due), strict=True):
        expect(what, one, other)


def ask(judge: duckdb.DuckDBPyConnection, sql: str) -> list[Row]:
    answer = judge.execute(sql)
    return [dict(zip([column[0] for column in answer.description], row, strict=True)) for row in answer.fetchall()]


def duckdb_agrees(site: Site) -> str:
    """Transactions of which every third is aborted, in all codecs. A cluster of Milena has the oldest in its store."""
    tiered = ["remote.storage.enable=true", "local.retention.ms=1"] if site.metrics else []
    site.create("orders", PARTITIONS, *tiered)
    committed: list[Row] = []
    for step, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd", "none"]):
        producer = site.producer(transactional_id="orders", compression_type=codec)
        producer.init_transactions(120)
        producer.begin_transaction()
        orders = [order(number) for number in range(step * 1500, (step + 1) * 1500)]
        send(producer, "orders", (plain(it, None, it["id"] % PARTITIONS, START + it["id"]) for it in orders))
        if step % 3 == 2:
            producer.abort_transaction(120)
        else:
            producer.commit_transaction(120)
            committed += orders
        if tiered and step == 2:
            first = site.home / "data/orders-0" / f"{0:020}.log"
            until("the first segment leaves the disk", lambda first=first: not first.exists())
    until("the last marker is written", lambda: site.values("SELECT count(*) FROM raw.orders") == [len(committed)])
    file = site.home / "orders.json"
    file.write_text("".join(json.dumps(it) + "\n" for it in committed))
    judge = duckdb.connect()
    judge.execute(f"CREATE TABLE orders AS FROM read_json('{file}', columns = {COLUMNS})")
    # Syntax that Postgres lacks switches a whole script to the fallback parser, so those queries run separately.
    extended = [sql for sql in QUERIES if re.search("EXCLUDE|IGNORE NULLS", sql)]
    standard = [sql for sql in QUERIES if sql not in extended]
    wrong = []
    for sql, found in zip(standard + extended, site.results(standard) + site.results(extended), strict=True):
        try:
            same_rows(sql, found, ask(judge, sql))
        except Wrong as error:
            wrong.append(str(error))
    if wrong:
        raise Wrong("; ".join(wrong))
    years = "sum(TIMESTAMP '2100-01-01' - TIMESTAMP '2000-01-01')"
    expect("a long interval", site.rows(f"SELECT {years} AS n FROM range(100)")[0]["n"], "3652500 days")
    twice = site.rows("SELECT kafka_offset, * FROM raw.orders LIMIT 1")[0]
    expect("a column beside *", twice["kafka_offset_2"], twice["kafka_offset"])

    fields = "id, note, amount, paid, customer, items"
    for name, reader in [("o.parquet", "read_parquet"), ("o.json", "read_json"), ("o.csv", "read_csv")]:
        columns = "id, note, amount, paid" if name == "o.csv" else fields
        expect(name, site.rows(f"COPY (SELECT {columns} FROM orders) TO '{name}'")[0]["rows"], len(committed))
        options = ", allow_quoted_nulls = false" if name == "o.csv" else ""
        copied = ask(judge, f"FROM {reader}('{site.home / name}'{options})")
        same_rows(name, copied, ask(judge, f"SELECT {columns} FROM orders"))
    return f"{len(QUERIES)} queries and three files, over {len(committed)} records"


def bytes_out(site: Site) -> float:
    with urllib.request.urlopen(site.metrics) as response:
        text = response.read().decode()
    return sum(float(figure) for figure in re.findall(r'bytesout\w*\{topic="events"\} (\S+)', text))


def push_down(site: Site) -> str:
    """Timestamps are out of order, and one partition is long enough for several threads."""
    draw = random.Random(1)
    site.create("events", PARTITIONS)
    rows = [
        (partition, offset, START + offset * 10 + draw.randrange(-3000, 3000))
        for partition, count in enumerate([40_000, 700, 0])
        for offset in range(count)
    ]
    site.write("events", (plain({"n": it[1]}, None, it[0], it[2]) for it in rows), batch_num_messages="200")

    def condition(depth: int) -> str:
        if depth > 0 and draw.random() < 0.7:
            return f"({condition(depth - 1)} {draw.choice(['AND', 'AND', 'OR'])} {condition(depth - 1)})"
        operator, offset = draw.choice(["<", "<=", "=", ">=", ">", "<>"]), draw.choice([0, 699, 700, 20_000, 39_999])
        time = draw.choice(rows)[2]
        return draw.choice(
            [
                f"kafka_partition {operator} {draw.randrange(4)}",
                f"{offset} {operator} kafka_offset",
                f"kafka_offset BETWEEN {offset} AND {offset + 50}",
                f"kafka_offset NOT IN (1, 2, 3, {offset})",
                f"kafka_timestamp {operator} TIMESTAMP '1970-01-01' + INTERVAL '{time} milliseconds'",
            ]
        )

    judge = duckdb.connect()
    file = site.home / "events.csv"
    file.write_text("".join(f"{partition},{offset},{time}\n" for partition, offset, time in rows))
    judge.execute(
        "CREATE TABLE events AS SELECT column0 AS kafka_partition, column1 AS kafka_offset, column1 AS n, "
        f"epoch_ms(column2) AS kafka_timestamp FROM read_csv('{file}', header = false)"
    )
    queries = [f"SELECT count(*) AS rows, sum(n) AS total FROM events WHERE {condition(2)}" for _ in range(40)]
    for sql, found in zip(queries, site.rows(";".join(queries)), strict=True):
        expect(sql, found, ask(judge, sql)[0])

    def read(sql: str) -> float:
        before = bytes_out(site)
        site.rows(sql)
        return bytes_out(site) - before

    whole = read("SELECT count(*) FROM raw.events")
    last = f"kafka_timestamp > to_timestamp_millis({START + 399_000})"
    for rest in ["LIMIT 10", "WHERE kafka_partition = 1", "WHERE kafka_offset < 99", f"WHERE {last}"]:
        if (part := read(f"SELECT kafka_offset FROM raw.events {rest}")) >= whole / 4:
            raise Wrong(f"{rest} reads {part} of {whole} bytes")
    plan = site.run("sql", "EXPLAIN SELECT n FROM events WHERE kafka_offset BETWEEN 5 AND 9")
    expect_in("the plan", "offsets=[0: 5..10, 1: 5..10], threads=1, columns=[n, kafka_offset]", plan)
    return f"{len(queries)} conditions"


def bad_records(site: Site) -> str:
    site.create("mixed")
    good = [plain({"a": number, "b": {"c": "x"}}) for number in range(20)]
    bad = [b'{"a": "seven", "b": {"c": "y"}}', b'{"a": 1, "b": {"c": "z"', b"\xff\xfe", b"", b"\0\0\0\0\x07x", b"[1]"]
    headers = (("h", b"first"), ("bin", b"\xff"), ("h", b"last"), ("none", None))
    site.write("mixed", [*good, *map(Record, bad), Record(None, b"\0\0\0\x01", 0, 1234, headers)])
    rows, said = site.answer("SELECT a, b.c AS c, kafka_error IS NULL AS fits, kafka_value FROM mixed OFFSET 20")
    due = [(None, "y", False), *[(None, None, False)] * 5, (None, None, True)]
    expect("the rows", [(row["a"], row["c"], row["fits"]) for row in rows], due)
    expect("the bytes of a value", rows[2]["kafka_value"], "//4=")
    expect_in("the warning", "6 records of topic 'mixed'", said)
    rows, said = site.answer("SELECT count(b) AS n FROM mixed")
    expect_in("a field that the query does not use", "5 records of topic 'mixed'", said)
    expect_in("its first record", "offset 21 of partition 0", said)
    expect("without the values", site.values("SELECT count(*) FROM mixed"), [27])
    found = site.values("SELECT kafka_key, kafka_headers, kafka_timestamp FROM mixed WHERE kafka_tombstone")
    expect(
        "a tombstone", found, ["\\x00000001", {"bin": "\\xff", "h": "last", "none": None}, "1970-01-01T00:00:01.234Z"]
    )

    site.create("prices")
    site.write(
        "prices", (plain({"p": 0.5 if at == 24_000 else 1, "rare": 7 if at == 9000 else None}) for at in range(26_000))
    )
    expect("a late fraction", site.values("SELECT sum(p), sum(rare) FROM prices", "--sample", "all"), [25_999.5, 7])
    expect("without a sample of it", site.values("SELECT sum(p), max(rare) FROM prices"), [25_999.5, 7])
    site.refuses("SELECT p FROM prices", "--sample all")
    site.refuses("SELECT 9223372036854775807 + a FROM mixed", "too large")
    site.refuses("VALUES (1)" + " UNION VALUES (1)" * 5000, "at most 1000")
    site.refuses("SELECT NULL::INT" + "[]" * 50_000, "at most 1000")
    site.refuses("SELECT a FROM mixed EXCEPT ALL SELECT 1", "is not supported; use")
    for cast, due_count in [
        ("TIMESTAMPTZ(6) BETWEEN to_timestamp_seconds(0) AND to_timestamp_seconds(1)", 0),
        ("TIMESTAMP(0) = '1970-01-01 00:00:01'", 1),
        ("TIMESTAMP AT TIME ZONE '-05:00' < '1970-01-01T01:00:00Z'", 0),
    ]:
        expect(cast, site.values(f"SELECT count(*) FROM mixed WHERE kafka_timestamp::{cast}"), [due_count])
    coarse = "coalesce(kafka_timestamp, from_unixtime(0))"
    expect(coarse, site.values(f"SELECT {coarse} FROM mixed WHERE kafka_tombstone"), ["1970-01-01T00:00:01.234Z"])
    site.create("ids")
    site.write("ids", [plain({"id": 0.5, "user": {"name": "n"}})])
    site.write("ids", (plain({"id": number}) for number in [2**53 + 1, 2**60, 10**18]))
    expect_in("rounded integers", "2 records of topic 'ids'", site.answer("SELECT id FROM ids")[1])
    expect("a field named user", site.values("SELECT min(user.name), max(ids.user.name) FROM ids"), ["n", "n"])
    site.refuses('SELECT "A" FROM mixed', "Did you mean a?")
    site.create("shop.orders-v1")
    site.refuses("SELECT * FROM latest.shop.orders-v1", '"shop.orders-v1"')
    site.refuses("SELECT * FROM nothing", "topic 'nothing' does not exist")
    for sql in ["CREATE EXTERNAL TABLE f STORED AS CSV LOCATION 'node.log'", "DELETE FROM mixed"]:
        site.refuses(sql, "only queries")
    site.refuses("SELECT 1 INTO t", "SELECT INTO is not supported")
    site.refuses("SELECT " + "+".join("1" * 50_000), "at most 1000")
    named = site.answer("SELECT x.a, y.a, x.b.c, x.a + 1 FROM mixed x, mixed y WHERE x.a = 0 AND y.a = 1")[0]
    expect("the names of columns", named, [{"a": 0, "a_2": 1, "c": "x", "x.a + 1": 1}])
    expect("a file from Windows", site.run("sql", "-ojson", given="SELECT 1 AS a;\r\n".encode("utf-16")), '{"a":1}\n')
    expect("a query creates no topic", "nothing" in site.values("SHOW TABLES"), False)
    return "each is one row"
