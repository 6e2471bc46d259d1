// Opens the console in Chromium, as people see it, and prints a line for each check: its name, `ok` or `fail`, and why.
//
// usage: node console.cjs MILENA CHROMIUM PICTURE
//
// PICTURE is the PNG file to write: the first page, with a broker down.

'use strict'

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const { readFileSync } = require('node:fs')
const { WAIT_TIMEOUT, check, children, examine, run, start, withBrowser } = require('./shared.cjs')

const picture = process.argv[4]

/**
 * Adds the traffic of a small shop, so that the pages have something to show.
 * @param {string} server
 */
function addTraffic (server) {
  for (const [topic, count] of [['orders', 24_000], ['payments', 18_000], ['shipments', 9_000]]) {
    const line = (_, i) =>
      `${JSON.stringify({ order: `order-${100_000 + i}`, customer: i % 977, cents: i * 37 % 9_000 })}\n`
    run(server, ['produce', topic], Array.from({ length: count }, line).join(''))
  }
}

/**
 * Playwright's default timeout is too short for a busy machine.
 * @param {import('playwright-core').Browser} browser
 * @param {import('playwright-core').BrowserContextOptions} [options]
 */
async function newPage (browser, options = {}) {
  const page = await browser.newPage(options)
  page.setDefaultTimeout(WAIT_TIMEOUT)
  return page
}

/**
 * Clicks a button or a link, and waits for the next page.
 * @param {import('playwright-core').Locator} target
 */
async function follow (target) {
  await Promise.all([target.page().waitForEvent('load'), target.click()])
}

/** The records of the topic `clock`. New York sets its clocks forward on March 9, and back on November 2. */
const CLOCK = ['03-09T06:30', '03-09T07:30', '07-01T12:30', '07-01T18:00', '07-01T22:00', '11-02T05:30', '11-02T06:30']

/**
 * What is typed means the same instant as what is shown.
 * @param {import('playwright-core').Browser} browser
 * @param {string} server
 * @param {string} url
 */
async function timeZones (browser, server, url) {
  run(server, ['topic', 'create', 'clock', '--partitions', '1', '--set', 'retention.ms=-1'])
  const tick = (time) => `${JSON.stringify({ timestamp: Date.parse(`2025-${time}Z`), value: time })}\n`
  run(server, ['produce', 'clock', '--input', 'json'], CLOCK.map(tick).join(''))
  /** @type {(page: import('playwright-core').Page, zone: string, typed: string, shown: string) => Promise<void>} */
  const startsAt = async (page, zone, typed, shown) => {
    const field = page.getByLabel(`Start at (${zone})`)
    await field.fill(typed)
    await follow(page.getByRole('button', { name: 'Search records' }))
    await page.locator('.when time[title]').first().waitFor()
    assert.equal(await page.locator('.when').first().innerText(), shown)
  }
  const records = `${url}/console/records?topics=clock`
  const west = await newPage(browser, { timezoneId: 'America/New_York' })
  await west.goto(records)
  for (const [typed, shown] of [
    ['2025-03-09 03:00', '2025-03-09 03:30:00.000 -04:00'],
    ['2025-11-02 01:30', '2025-11-02 01:30:00.000 -04:00'],
    ['2025-11-02 01:30:00.000 -05:00', '2025-11-02 01:30:00.000 -05:00'],
    ['2025-07-01 18:00', '2025-07-01 18:00:00.000 -04:00']
  ]) await startsAt(west, 'America/New_York', typed, shown)
  const field = west.getByLabel('Start at')
  assert.equal(await field.inputValue(), '2025-07-01 18:00')
  await west.getByLabel('Time zone').selectOption('UTC')
  assert.equal(await field.inputValue(), '2025-07-01 18:00 -04:00')
  await startsAt(west, 'UTC', '2025-07-01 18:00', '2025-07-01 18:00:00.000 UTC')
  await west.getByLabel('Time zone').selectOption('America/New_York')
  await field.fill('2025-03-09 02:30')
  assert.match(await field.evaluate((input) => input.validationMessage), /does not exist/)
  await west.close()

  const east = await newPage(browser, { timezoneId: 'Asia/Colombo' })
  await east.goto(records)
  await startsAt(east, 'Asia/Colombo', '2025-07-01 18:00', '2025-07-01 18:00:00.000 +05:30')
  await east.goto(`${url}/console/group/move?id=replay`)
  await east.getByText('Times without an offset are in Asia/Colombo.').waitFor()
  await east.getByLabel('Topic', { exact: true }).fill('clock')
  await east.getByLabel('Reset to').selectOption('a time')
  await east.getByLabel('Time or offset').fill('2025-07-01 18:00')
  await follow(east.getByRole('button', { name: 'Preview changes' }))
  await east.getByText('2025-07-01 18:00:00.000 +05:30').waitFor()
  assert.match(await east.locator('main').innerText(), /2 \(lag 5\).*2025-07-01T12:30:00.000Z/s)
  await east.close()
}

/**
 * @param {import('playwright-core').Browser} browser
 * @param {string} url
 */
async function sortAndExport (browser, url) {
  const page = await newPage(browser, { javaScriptEnabled: false })
  const names = () => page.locator('td.name').allInnerTexts()
  await page.goto(`${url}/console/topics?q=*ments`)
  await follow(page.getByRole('link', { name: 'Size' }))
  assert.deepEqual(await names(), ['payments', 'shipments'])
  await page.setViewportSize({ width: 390, height: 844 })
  await page.getByLabel('Sort by').selectOption('Size, ascending')
  await follow(page.getByRole('button', { name: 'Filter' }))
  assert.deepEqual(await names(), ['shipments', 'payments'])

  await page.goto(`${url}/console/records?topics=orders&text=ORDER-4712&ignore-case=1`)
  const button = page.getByRole('link', { name: 'Export this page as CSV' })
  const [file] = await Promise.all([page.waitForEvent('download'), button.click()])
  assert.equal(file.suggestedFilename(), 'records.csv')
  assert.match(readFileSync(await file.path(), 'utf8'), /^\uFEFFtopic,.*\r\n.*order-4712.*\r\n$/)
  await page.close()
}

/**
 * However a refresh fails, nothing looks healthy until one succeeds.
 * @param {import('playwright-core').Browser} browser
 * @param {string} url
 */
async function failedRefresh (browser, url) {
  const page = await newPage(browser)
  const refresh = () => page.evaluate(() => { window.renew() })
  const [alert, healthy] = [page.locator('#late'), page.locator('.state.well', { hasText: '●' })]
  /** @type {[string, (route: import('playwright-core').Route) => unknown][]} */
  const failures = [
    ['', (route) => route.abort()],
    ['/brokers', (route) => route.fulfill({ status: 502, body: 'Bad Gateway' })],
    ['/topics', () => page.evaluate(() => window.expire())]
  ]
  // Lets a request time out without the wait.
  await page.addInitScript(() => {
    AbortSignal.timeout = () => {
      const controller = new AbortController()
      window.expire = () => controller.abort()
      return controller.signal
    }
  })
  for (const [path, fail] of failures) {
    await page.goto(`${url}/console${path}`)
    await healthy.first().waitFor()
    // A selection pauses updates, but must not hide a failure.
    await page.locator('h1').selectText()
    await page.route('**', fail)
    await refresh()
    await alert.getByText(/unreachable.* stale since \d{4}-/).waitFor()
    assert.equal(await healthy.count(), 0)
    assert.doesNotMatch(await page.title() + await page.locator('main').innerText(), /healthy|responded/)
    await page.unrouteAll({ behavior: 'ignoreErrors' })
    await page.evaluate(() => document.getSelection().removeAllRanges())
    await refresh()
    await page.locator('body:not(.stale) #late:empty').waitFor({ state: 'attached' })
    await healthy.first().waitFor()
  }
  await page.close()
}

/** @param {import('playwright-core').Browser} browser */
async function main (browser) {
  const [, server] = await start(['dev', '--nodes', '3', '--ephemeral', '--port', '0'], /--bootstrap-server (\S+)/)
  run(server, ['topic', 'create', 'orders', '--replica-assignment', '3:1:2'])
  run(server, ['produce', 'orders'], '{"order":"order-4711","note":"<i>&</i>"}\n{"order":"order-4712"}\n')
  run(server, ['topic', 'create', 'payments', 'shipments', '--partitions', '6'])
  addTraffic(server)
  run(server, ['consume', 'orders', '--group', 'billing', '--format', ''])
  const [, url] = await start(['console', '--listen', '127.0.0.1:0', '--anonymous', 'pages,records,changes,schemas',
    '-b', server], /(http:\/\/\S+)/)

  const pages = ['', '/topics', '/topic?name=orders', '/groups', '/group?id=billing', '/records?topics=orders',
    '/record?topic=orders&partition=0&offset=0', '/users', '/brokers', '/mirrors', '/transactions', '/configs?q=log',
    '/topic/rights?name=orders']
  for (const [name, width, colorScheme] of [['every page', 1280, 'light'], ['every page on a phone', 390, 'dark']]) {
    await check(name, async () => {
      const page = await newPage(browser, { viewport: { width, height: 844 }, colorScheme, bypassCSP: true })
      for (const path of pages) {
        await page.goto(`${url}/console${path}`)
        await examine(page)
      }
      await page.close()
    })
  }

  await check('a record by its text', async () => {
    // By keyboard, and without script.
    const page = await newPage(browser, { javaScriptEnabled: false })
    await page.goto(url)
    await page.getByRole('searchbox').focus()
    await page.keyboard.type('order-4711')
    await page.keyboard.press('Enter')
    await page.getByText('{ "order": "order-4711", "note": "<i>&</i>" }').waitFor()
    await page.getByText('End of results: 1 record.').waitFor()
    await page.close()
  })

  await check('time zones', () => timeZones(browser, server, url))
  await check('sorting and export', () => sortAndExport(browser, url))
  await check('tight layouts', async () => {
    const page = await newPage(browser)
    await page.goto(`${url}/console/topic?name=orders`)
    const height = await page.getByRole('link', { name: 'billing' }).evaluate((link) => {
      link.textContent = 'x'.repeat(300)
      return link.closest('tr').querySelector('.state').offsetHeight
    })
    assert.ok(height < 30, 'a long name wraps the state')
    await page.setViewportSize({ width: 375, height: 667 })
    await page.goto(`${url}/console/transactions`)
    assert.ok((await page.locator('main').boundingBox()).y < 180, 'the header and the menu are too tall')
    const current = await page.locator('.menu [aria-current]').boundingBox()
    assert.ok(current.x + current.width <= 375, 'the menu hides the current page')
    await page.close()
  })
  await check('a failed refresh', () => failedRefresh(browser, url))

  await check('a broker that dies', async () => {
    const page = await newPage(browser)
    await page.goto(url)
    const found = spawnSync('pgrep', ['-P', String(children[0].pid), '-f', 'node-3'], { encoding: 'utf8' })
    const pid = Number(found.stdout)
    // Killing process 0 would kill the whole process group, including other checks.
    if (!pid) throw new Error('cannot find the process of broker 3')
    process.kill(pid, 'SIGKILL')
    await page.getByRole('heading', { name: /orders.* under-replicated/ }).waitFor()
    await page.getByText(/Start broker 3/).waitFor()
    await page.close()
  })

  await check('a picture', async () => {
    const page = await newPage(browser, { viewport: { width: 1280, height: 844 } })
    await page.goto(url)
    // Until its session ends, the broker only counts as unreachable.
    await page.getByText(/Broker 3 has been down/).first().waitFor()
    for (const [group, topic] of [['fraud-check', 'payments'], ['warehouse', 'shipments']]) {
      run(server, ['group', 'reset-offsets', group, '-t', topic, '--to-latest', '--execute'])
    }
    const busy = page.getByRole('table', { name: 'Busiest topics' }).getByRole('link', { name: 'shipments' })
    // A burst shows in only one snapshot, which the page may miss.
    const end = Date.now() + WAIT_TIMEOUT
    do {
      assert.ok(Date.now() < end, 'the overview shows no traffic')
      addTraffic(server)
    } while (await busy.waitFor({ timeout: 15_000 }).then(() => false, () => true))
    await page.screenshot({ path: picture })
    await page.getByRole('table', { name: 'Groups with the most lag' }).getByRole('link', { name: 'billing' }).waitFor()
    await page.close()
  })
}

withBrowser(main)
