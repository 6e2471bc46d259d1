// What the checks of the console share. The first two arguments of each are `milena` and Chromium.

'use strict'

const { spawn, spawnSync } = require('node:child_process')
const { readFileSync } = require('node:fs')
const readline = require('node:readline')
const { chromium } = require('playwright-core')

const [milena, browserPath] = process.argv.slice(2)

/** Every examined page has to parse this, and the minified build is less than half the size. */
const AXE_SOURCE = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')

/** How long to wait for what has to happen. A check that fails takes this long, others do not. */
const WAIT_TIMEOUT = 180_000

/** @type {import('node:child_process').ChildProcess[]} */
const children = []

/**
 * Starts a command, and returns its first line that matches.
 * @param {string[]} args
 * @param {RegExp} pattern
 * @returns {Promise<RegExpMatchArray>}
 */
async function start (args, pattern) {
  const child = spawn(milena, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  children.push(child)
  for await (const line of readline.createInterface({ input: child.stdout })) {
    const match = line.match(pattern)
    if (match) return match
  }
  throw new Error(`milena ${args.join(' ')} ended without ${pattern}`)
}

/**
 * Runs a command to its end, and returns its output.
 * @param {string} server
 * @param {string[]} args
 * @param {string} [input]
 */
function run (server, args, input = '') {
  const done = spawnSync(milena, [...args, '-b', server, '--timeout', '2m'], { input, encoding: 'utf8' })
  if (done.status !== 0) throw new Error(`milena ${args.join(' ')}: ${done.stderr}`)
  return done.stdout
}

/**
 * Reports one check.
 * @param {string} name
 * @param {() => Promise<void>} check
 */
async function check (name, check) {
  try {
    await check()
    console.log(`${name}\tok\t`)
  } catch (error) {
    console.log(`${name}\tfail\t${String(error).replace(/\s+/g, ' ')}`)
  }
}

/**
 * Fails if a page has a fault that keeps people out, or is wider than the screen.
 * @param {import('playwright-core').Page} page
 */
async function examine (page) {
  // A live page replaces its content every few seconds, which would detach the elements that axe is checking.
  const isLive = await page.evaluate(() => 'live' in document.body.dataset && delete document.body.dataset.live)
  await page.evaluate(AXE_SOURCE)
  // All rules still run, but axe does not compute a selector for each element that passes.
  const violations = await page.evaluate(async () => (await window.axe.run({ resultTypes: ['violations'] })).violations)
  if (isLive) await page.evaluate(() => document.body.setAttribute('data-live', ''))
  const faults = violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`)
  if (faults.length > 0) throw new Error(`${page.url()}: ${faults.join('; ')}`)
  const [width, screen] = await page.evaluate(() => [document.documentElement.scrollWidth, window.innerWidth])
  if (width > screen) throw new Error(`${page.url()} is ${width} pixels wide`)
}

/**
 * Runs the checks with a browser, and then stops all that they have started.
 * @param {(browser: import('playwright-core').Browser) => Promise<void>} checks
 */
async function withBrowser (checks) {
  // Emulating a GPU costs more CPU than rendering without one.
  const browser = await chromium.launch({ executablePath: browserPath, args: ['--no-sandbox', '--disable-gpu'] })
  try {
    await checks(browser)
  } catch (error) {
    console.error(error)
    process.exitCode = 1
  }
  await browser.close()
  for (const child of children.reverse()) child.kill()
}

module.exports = { WAIT_TIMEOUT, check, children, examine, milena, run, start, withBrowser }
