// The steps of node-postgres. Usage: client_steps.cjs URL. Prints the results by name, as JSON.

const { Pool } = require("pg");

const QUERIES = [
  ["SELECT * FROM orders ORDER BY id"],
  ["SELECT count(*), max(amount) FROM orders"],
  ["SELECT id / 2 AS half FROM orders WHERE country = $1 ORDER BY id LIMIT $2 OFFSET $3", "DE", 3, 1],
  ["SELECT id FROM orders WHERE at > $1 AND day < $2::date ORDER BY id", new Date("2026-03-04T12:00Z"), "2026-03-09"],
  ["SELECT id FROM orders WHERE id = ANY($1) AND country = ANY($2::text[]) ORDER BY id", [3, 4, 5], ["DE", "FR"]],
  ["SELECT id FROM orders WHERE amount > $1 AND paid = $2 AND receipt <> $3 ORDER BY id", 9.5, true, Buffer.of(0, 2)],
  ["SELECT id FROM orders WHERE ($1::text IS NULL OR country = $1) AND id < $2 ORDER BY id", null, 3],
];

async function main() {
  const pool = new Pool({ connectionString: process.argv[2] });
  const results = {};
  for (const [text, ...values] of QUERIES) {
    const { rows, rowCount } = await pool.query(text, values);
    results[text] = { rows, rowCount };
  }
  for (const id of [1, 2]) {
    const { rows } = await pool.query({ name: "one", text: "SELECT note FROM orders WHERE id = $1", values: [id] });
    results[`prepared statement ${id}`] = rows;
  }
  await pool.end();
  console.log(JSON.stringify(results));
}

main();
