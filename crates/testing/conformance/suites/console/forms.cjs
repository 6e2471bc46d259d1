// Logs in to the consoles of two secured nodes, and sends each form. A Kafka client checks what has changed.
//
// usage: node forms.cjs MILENA CHROMIUM FOLDER

'use strict'

const assert = require('node:assert/strict')
const { spawn, spawnSync } = require('node:child_process')
const { createPrivateKey, generateKeyPairSync } = require('node:crypto')
const { openSync, writeFileSync } = require('node:fs')
const { createServer } = require('node:http')
const { setTimeout: sleep } = require('node:timers/promises')
const { pathToFileURL } = require('node:url')
const { WAIT_TIMEOUT, check, children, examine, milena, run, withBrowser } = require('./shared.cjs')

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('playwright-core').Browser} Browser */
/**
 * @typedef {object} Form
 * @property {string} on The page with its link.
 * @property {string | RegExp} link
 * @property {Record<string, string | boolean>} [fields] By their labels.
 * @property {string} [button] Without one, it shows a plan.
 * @property {RegExp} status
 * @property {(page: Page) => Promise<void>} after
 */

const home = process.argv[4]

// The test runner reserves this inclusive range, so that concurrent checks never pick the same port.
const FIRST_PORT = Number((process.env.PORTS ?? '19000-19199').split('-')[0])
const [server, issuer] = [`localhost:${FIRST_PORT}`, `http://localhost:${FIRST_PORT + 9}`]
const consoles = [4, 5].map((port) => `http://localhost:${FIRST_PORT + port}`)
const SECURITY = 'org.apache.kafka.common.security'
const login = ['--command-config', `${home}/admin.properties`]

/** @type {(words: string, input?: string) => string} */
const admin = (words, input) => run(server, [...words.split(' '), ...login], input)

/**
 * Waits until a command prints a text, or no longer does. Brokers hear of a change a moment after the controller.
 * @param {string} words
 * @param {RegExp} pattern
 */
async function prints (words, pattern, isWanted = true) {
  const end = Date.now() + WAIT_TIMEOUT
  for (;;) {
    const { stdout, stderr } = spawnSync(milena, [...words.split(' '), '-b', server, ...login], { encoding: 'utf8' })
    if (pattern.test(stdout) === isWanted && (stdout !== '' || stderr === '')) return
    assert.ok(Date.now() < end, `${words}: ${pattern} in ${stdout}${stderr}`)
    await sleep(100)
  }
}

/** An OpenID provider, whose own pages for development take any password. */
async function startProvider () {
  const { default: Provider } = await import(pathToFileURL(require.resolve('oidc-provider')).href)
  // Node can deadlock when it exports a key that it has just generated, so the key is read back from PEM first.
  const { privateKey } = generateKeyPairSync('rsa', {
    modulusLength: 2048,
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' }
  })
  const key = createPrivateKey(privateKey).export({ format: 'jwk' })
  const resourceIndicators = {
    defaultResource: () => 'urn:kafka',
    useGrantedResource: () => true,
    getResourceServerInfo: () => ({ scope: 'kafka', audience: 'kafka', accessTokenFormat: 'jwt' })
  }
  const client = { client_id: 'console', client_secret: 'a+b/c', redirect_uris: [`${consoles[0]}/console/sso/callback`] }
  // Its notices would stand among the results.
  console.info = console.error
  const provider = new Provider(issuer, {
    jwks: { keys: [key] },
    clients: [client],
    pkce: { required: () => true },
    // Such a token needs two cookies.
    extraTokenClaims: () => ({ groups: Array.from({ length: 200 }, (_, i) => `a-group-${i}`) }),
    features: { resourceIndicators }
  })
  createServer(provider.callback()).listen(FIRST_PORT + 9, 'localhost').unref()
}

async function startCluster () {
  const plain = `${SECURITY}.plain.PlainLoginModule required username="admin" password="of-admin"`
  writeFileSync(login[1], `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${plain};`)
  for (const id of [1, 2]) {
    const file = `${home}/node-${id}.properties`
    const controller = `localhost:${FIRST_PORT + 2}`
    writeFileSync(file, `node.id=${id}\nprocess.roles=broker${id === 1 ? ',controller' : ''}\nlog.dirs=${home}/node-${id}
      listeners=IN://localhost:${FIRST_PORT + id - 1}${id === 1 ? `,CONTROLLER://${controller}` : ''}
      inter.broker.listener.name=IN\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@${controller}
      listener.security.protocol.map=IN:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
      sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN
      sasl.enabled.mechanisms=PLAIN\nlistener.name.in.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER
      listener.name.controller.plain.sasl.jaas.config=${plain} user_admin="of-admin";
      listener.name.in.plain.sasl.jaas.config=${plain} user_admin="of-admin";
      listener.name.in.scram-sha-512.sasl.jaas.config=${SECURITY}.scram.ScramLoginModule required;
      listener.name.in.oauthbearer.sasl.jaas.config=${SECURITY}.oauthbearer.OAuthBearerLoginModule required;
      sasl.oauthbearer.jwks.endpoint.url=${issuer}/jwks\nsasl.oauthbearer.expected.issuer=${issuer}
      sasl.oauthbearer.expected.audience=kafka
      authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin
      offsets.topic.replication.factor=1\noffsets.topic.num.partitions=2\ncontrolled.shutdown.enable=false
      transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\ntransaction.state.log.num.partitions=2
      transaction.max.timeout.ms=3600000
      milena.web.listener=127.0.0.1:${FIRST_PORT + 3 + id}\nmilena.web.name=Shop\nmilena.web.proxies=127.0.0.1
      milena.web.session.key=${'k'.repeat(32)}\nmilena.web.oidc.issuer=${issuer}\nmilena.web.oidc.name=Example
      milena.web.oidc.client.id=console\nmilena.web.oidc.client.secret=a+b/c`)
    spawnSync(milena, ['format', '--config', file, '--cluster-id', '4L6g3nShT-eMCtK--X86sw'])
    const log = openSync(`${home}/node-${id}.log`, 'w')
    children.push(spawn(milena, ['server', '--config', file], { stdio: ['ignore', log, log] }))
  }
  await prints('topic create large --replica-assignment 2 --if-not-exists', /large/)
  admin('topic create _schemas --replica-assignment 1 --config cleanup.policy=compact')
  admin('produce large', `${'x'.repeat(9999)}\n`.repeat(3000))
  for (const user of ['ann', 'bob']) {
    admin(`user add ${user}`, `of-${user}\n`)
    admin(`acl add User:${user} consume ${user}- --group ${user}- --prefix`)
    admin(`produce ${user}-orders`, `{"note":"only for ${user}"}\n`.repeat(3))
    admin(`consume ${user}-orders --group ${user}-billing`)
  }
  writeFileSync(`${home}/order.avsc`, schema([]))
  admin(`schema add typed-value ${home}/order.avsc`)
  admin('topic create typed open')
  for (const round of [0, 1, 2]) {
    admin(`group reset-offsets old-${round} -t large --to-earliest --execute`)
    const words = `produce open --transactional-id job-${round} --transaction-timeout 60m -b ${server}`.split(' ')
    children.push(spawn(milena, [...words, ...login], { stdio: ['pipe', 'ignore', 'ignore'] }))
    children.at(-1)?.stdin?.write('never committed\n')
  }
}

/** @param {string[]} more The names of further fields. */
function schema (more) {
  const fields = [{ name: 'id', type: 'int' }, ...more.map((name) => ({ name, type: 'int', default: 0 }))]
  return JSON.stringify({ type: 'record', name: 'Order', fields })
}

/**
 * All forms, in an order in which each finds what it needs.
 * @param {number} round
 * @returns {Form[]}
 */
function forms (round) {
  const [topic, user] = [`t${round}`, `-u ${round}`]
  const [ofTopic, ofUser] = [`/topic?name=${topic}`, `/user?name=${encodeURIComponent(user)}`]
  /** @type {(words: string, pattern: RegExp, isWanted?: boolean) => Form['after']} */
  const shows = (words, pattern, isWanted) => () => prints(words, pattern, isWanted)
  /** @type {(on: string, link: Form['link'], fields: Form['fields'], button: string, status: RegExp, after: Form['after']) => Form} */
  const form = (on, link, fields, button, status, after) => ({ on, link, fields, button, status, after })
  const named = new RegExp(user)
  return [
    form('/topics', 'Create topic', { Name: topic, Partitions: '2', 'Replication factor': '1', Configs: 'retention.ms=7200000\nsegment.ms=3600000' },
      'Create topic', /Created topic t/, shows(`config describe topic ${topic}`, /7200000.*3600000/s)),
    form(ofTopic, 'Edit topic', { Partitions: '3', Configs: 'retention.ms=9000000' }, '', /Updated topic t/,
      shows(`topic describe ${topic} -o json`, /^(?!.*segment\.ms)(?=.*9000000).*"partition": 2/s)),
    form(ofTopic, 'Produce a record', { Key: 'k', Value: 'one\n<b>two', Headers: 'a=1\nb=2', Partition: '1' }, 'Produce record',
      /partition 1, offset 0/, shows(`consume ${topic} --format %p|%k|%v|%h;`, /^1\|k\|one\n<b>two\|a=1,b=2;$/)),
    form(`/record?topic=${topic}&partition=1&offset=0`, 'Resend', {}, 'Produce record', /partition 1, offset 1/,
      shows(`consume ${topic} --format %k|%v|%h;`, /^(k\|one\n<b>two\|a=1,b=2;){2}$/)),
    form(ofTopic, 'Empty topic', {}, '', /Deleted up to 2 records/, shows(`consume ${topic}`, /two/, false)),
    form(ofTopic, 'Delete topic', { 'Topic name': topic }, 'Delete topic', /Deleted topic t/,
      shows('topic list', new RegExp(`^${topic} `, 'm'), false)),
    form('/group?id=ann-billing', 'Reset offsets', { 'Reset to': 'an offset', 'Time or offset': `${round}` }, '', /ann-billing/,
      shows('group describe ann-billing -o json', new RegExp(`"lag": ${3 - round}`))),
    form(`/group?id=old-${round}`, 'Delete group', {}, '', /Deleted group old/, shows('group list', new RegExp(`old-${round}`), false)),
    form('/transactions', `Abort job-${round}`, {}, '', /job-\d was aborted/, shows(`transaction describe job-${round}`, /Ongoing/, false)),
    form('/users', 'Add user', { Name: user, Password: 'hush' }, 'Add user', named, shows('user list', named)),
    form(ofUser, 'Add ACL', { Operation: 'write', Topic: '--x', Prefix: true, Deny: true }, 'Add ACL', named,
      shows('acl list', /User:-u \d +deny +write +topic --x…/)),
    form(ofUser, 'Check permissions', { Operation: 'write', Topic: '--xy' }, 'Check', /may not write topic --xy, because/, async () => {}),
    form(ofUser, /^Remove deny write/, {}, '', named, shows('acl list', named, false)),
    form(ofUser, 'Edit quotas', { Produce: '3MiB' }, '', named, shows('quota list', new RegExp(`${user}.*3.0 MiB/s`))),
    form(ofUser, 'Remove user', {}, '', named, shows('user list', named, false)),
    form('/configs?name=2', 'Edit configs', { Configs: `log.retention.ms=900000${round}` }, '', /broker 2/,
      shows('config describe broker 2', new RegExp(`900000${round}`))),
    form('/schema?subject=typed-value', 'Add version', { Schema: schema([`f${round}`]) }, '', /typed-value/,
      shows('schema describe typed-value', new RegExp(`f${round}`))),
    form('/topic?name=typed', 'Produce a record', { Value: `{"id":7,"f${round}":1}` }, 'Produce record', /to typed/,
      shows('consume typed --decode', new RegExp(`{"id":7,"f${round}":1}`))),
    form('/brokers', 'Balance', { Throttle: '1KiB' }, '', /: started/, stop),
    form('/brokers', 'Drain broker 2', { Throttle: '1KiB' }, '', /: started/, stop)
  ]
}

/**
 * Stops the moves if any are under way. At such a limit, the large topic is still where it was.
 * @param {Page} page
 */
async function stop (page) {
  if (await page.getByRole('progressbar').count() > 0 || await page.getByText('Draining broker 2').count() > 0) {
    await page.getByRole('progressbar').waitFor()
    await page.getByRole('button', { name: 'Stop' }).click()
    await page.getByRole('status').getByText('Stopped the reassignments.').waitFor()
  }
  await prints('cluster balance --stop --dry-run', /large/, false)
  admin('cluster drain 2 --undo')
}

/**
 * @param {Browser} browser
 * @param {string} user
 * @param {import('playwright-core').BrowserContextOptions} [options]
 */
async function visit (browser, user, options = {}) {
  const context = await browser.newContext({ bypassCSP: true, ...options })
  context.setDefaultTimeout(WAIT_TIMEOUT)
  const page = await context.newPage()
  await page.goto(`${consoles[0]}/console/topics`)
  if (user) await logIn(page, user, `of-${user}`)
  return page
}

/**
 * @param {Page} page
 * @param {string} user
 * @param {string} password
 */
async function logIn (page, user, password) {
  await page.getByLabel('Username').fill(user)
  await page.getByLabel('Password').fill(password)
  await press(page, 'Log in')
}

/**
 * @param {Page} page
 * @param {string} name
 */
async function press (page, name) {
  const loaded = page.waitForEvent('load')
  await page.getByRole('button', { name, exact: true }).click()
  await loaded
}

/**
 * Follows the link to a form, and returns its address.
 * @param {Page} page
 * @param {Form} form
 */
async function open (page, { on, link }) {
  const found = page.getByRole('link', { name: link, exact: true })
  const end = Date.now() + WAIT_TIMEOUT
  // A transaction is listed after ten seconds.
  while (await page.goto(`${consoles[0]}/console${on}`) && await found.count() === 0 && Date.now() < end) await sleep(500)
  await page.goto(`${consoles[0]}${await found.getAttribute('href')}`)
  return page.url()
}

/**
 * @param {Page} page
 * @param {Form} form
 */
async function fill (page, { fields = {} }) {
  for (const [label, value] of Object.entries(fields)) {
    const field = page.getByLabel(label, { exact: true })
    if (typeof value === 'boolean') await field.setChecked(value)
    else if (['Reset to', 'Operation'].includes(label)) await field.selectOption(value)
    else await field.fill(value)
  }
}

/**
 * Sends all forms as the administrator.
 * @param {Page} page
 * @param {number} round
 * @param {(page: Page) => Promise<void>} look Gets each page on the way.
 * @param {(address: string, form: Form) => Promise<void>} [before] Gets each form first.
 */
async function sendAll (page, round, look, before) {
  for (const form of forms(round)) {
    const address = await open(page, form)
    await before?.(address, form)
    await look(page)
    await fill(page, form)
    await press(page, form.button || 'Preview changes')
    const shown = async () => `${form.link}: ${await page.locator('main').innerText()}`
    if (!form.button) {
      assert.match(await shown(), /No changes have been made yet.*milena -b/s)
      await look(page)
      const end = Date.now() + WAIT_TIMEOUT
      await press(page, 'Apply')
      // As the write rates decay, a cluster can become balanced or unbalanced, which needs another review.
      while (form.link === 'Balance' && (await shown()).includes('Review the updated preview.')) {
        assert.ok(Date.now() < end, await shown())
        await press(page, 'Apply')
      }
    }
    assert.equal(await page.getByRole('status').count(), 1, await shown())
    assert.match(await page.getByRole('status').innerText(), form.status)
    assert.doesNotMatch(await page.content(), /hush/)
    if (round === 2) await look(page)
    // This must repeat nothing.
    if (form.button === 'Produce record') await page.reload()
    await form.after(page)
  }
}

/**
 * Sends a form as a user who may only read, and from another website. Neither may change anything: the administrator
 * sends the same form afterwards.
 * @param {Page} page
 * @param {Page} ofAdmin
 * @param {string} address
 * @param {Form} form
 */
async function refuse (page, ofAdmin, address, form) {
  for (const headers of [{ origin: 'http://localhost:1' }, { origin: 'null' }, {}]) {
    const answer = await ofAdmin.request.post(address, { headers, form: { name: 'x' } })
    assert.match(`${answer.status()} ${await answer.text()}`, /^403 Other websites/)
  }
  if ((await page.goto(address))?.status() === 403) return
  await fill(page, form)
  await press(page, form.button || 'Preview changes')
  if (await page.getByRole('button', { name: 'Apply' }).count() > 0) await press(page, 'Apply')
  const said = `${form.link}: ${await page.locator('main').innerText()}`
  assert.equal(await page.getByRole('alert').count(), 1, said)
  assert.match(said, /authoriz|permission|(needs|requires) WRITE/i)
  assert.doesNotMatch(await page.content(), /hush/)
}

/**
 * @param {string} path
 * @param {string} user
 * @param {RequestInit & { headers?: Record<string, string> }} [options]
 */
async function ask (path, user, options = {}, password = `of-${user}`) {
  const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
  const answer = await fetch(`${consoles[1]}${path}`, { ...options, headers: { authorization, ...options.headers } })
  return `${answer.status} ${await answer.text()}`
}

/** @param {Browser} browser */
async function logins (browser) {
  const page = await visit(browser, '', { viewport: { width: 390, height: 844 } })
  await examine(page)
  for (const user of ['ann', 'nobody']) {
    await logIn(page, user, 'wrong')
    assert.equal((await page.getByRole('alert').innerText()).trim(), 'Invalid username or password.')
  }
  await logIn(page, 'ann', 'of-ann')
  assert.equal(page.url(), `${consoles[0]}/console/topics`)
  assert.match(await page.getByRole('banner').innerText(), /Shop.*ann.*Log out/s)
  const [{ name, value, httpOnly, sameSite }] = await page.context().cookies()
  assert.deepEqual([httpOnly, sameSite], [true, 'Lax'])
  /** @type {(url: string) => Promise<number>} */
  const copy = async (url) => (await fetch(`${url}/metrics`, { headers: { cookie: `${name}=${value}` } })).status
  assert.deepEqual([await copy(consoles[0]), await copy(consoles[1])], [200, 200])
  await press(page, 'Log out')
  assert.deepEqual([await page.context().cookies(), await copy(consoles[0])], [[], 401])
  for (const path of ['/console/topics', '/metrics', '/topics/ann-orders/records', '/console/record/download']) {
    assert.equal((await fetch(`${consoles[0]}${path}`)).status, 401, path)
  }

  // The right password does not help an address that guesses, also not among a hundred at once.
  const guesser = { headers: { 'x-forwarded-for': '192.0.2.1' } }
  assert.match(await ask('/metrics', 'ann'), /^200/)
  const guesses = await Promise.all(Array.from({ length: 100 }, (_, i) => ask('/metrics', 'ann', guesser, `guess-${i}`)))
  assert.ok(guesses.every((it) => /^(401|429)/.test(it)) && guesses.some((it) => it.startsWith('429')))
  assert.match(await ask('/metrics', 'ann'), /^200/)
  assert.match(await ask('/subjects', 'ann'), /^200/)

  admin('user add gone', 'of-gone\n')
  await prints('user list', /gone/)
  const live = await visit(browser, 'gone')
  await live.getByRole('heading', { name: 'Topics' }).waitFor()
  admin('user remove gone')
  await live.getByRole('heading', { name: 'Log in' }).waitFor()
  await Promise.all([page, live].map((it) => it.context().close()))
}

async function twoUsers () {
  const pages = ['/console', '/console/topics', '/console/groups', '/console/brokers', '/console/records?topics=*&text=only',
    '/console/users', '/metrics']
  await ask('/console/topics', 'admin')
  await Promise.all([['ann', 'bob'], ['bob', 'ann']].map(async ([user, other]) => {
    for (const accept of ['text/html', 'application/json']) {
      const all = await Promise.all(pages.slice(0, 4).map((path) => ask(path, user, { headers: { accept } })))
      for (const path of pages.slice(4)) all.push(await ask(path, user, { headers: { accept } }))
      assert.doesNotMatch(all.join(), new RegExp(`${other}-|for ${other}`))
      assert.match(all.join(), new RegExp(`${user}-orders.*${user}-billing.*for ${user}`, 's'))
      for (const path of [`topic?name=${other}-orders`, `group?id=${other}-billing`]) {
        assert.match(await ask(`/console/${path}`, user, { headers: { accept } }), /^403/)
      }
    }
    assert.match(await ask(`/console/record/download?topic=${other}-orders&partition=0&offset=0`, user), /^403/)
    assert.match(await ask(`/console/records/export?topics=${other}-orders&format=csv`, user), /^404/)
    assert.match(await ask(`/topics/${other}-orders/records`, user), /^403/)
    assert.match(await ask(`/topics/${user}-orders/records`, user), new RegExp(`^200 .*for ${user}`))
    assert.match(await ask(`/topics/${user}-orders`, user, { method: 'POST', body: 'x' }), /^403/)
  }))
}

/** @param {Browser} browser */
async function stalePlan (browser) {
  const page = await visit(browser, 'admin')
  await page.goto(`${consoles[0]}/console/topic/change?name=open`)
  await page.getByLabel('Configs').fill('retention.ms=8000000')
  await press(page, 'Preview changes')
  admin('topic alter open --set retention.ms=9000000')
  await prints('config describe topic open', /9000000/)
  // The console may ask the other broker, and no command shows when that one has the change.
  await sleep(2000)
  await press(page, 'Apply')
  assert.match(await page.locator('main').innerText(), /no changes were made.*9000000.*8000000/s)
  await prints('config describe topic open', /9000000/)
  await page.context().close()
}

/** @param {Browser} browser */
async function concurrentEdits (browser) {
  const page = await visit(browser, 'admin')
  const form = `${consoles[0]}/console/topic/change?name=open`
  await page.goto(form)
  admin('topic alter open --set retention.ms=-1 --set segment.ms=7200000')
  const end = Date.now() + WAIT_TIMEOUT
  while (!(await (await page.request.get(form)).text()).includes('segment.ms=7200000') && Date.now() < end) await sleep(100)
  const configs = page.getByLabel('Configs')
  await configs.fill(`${await configs.inputValue()}segment.ms=3600000`)
  await press(page, 'Preview changes')
  assert.match(await page.getByRole('alert').innerText(), /segment\.ms is now 7200000/)
  assert.equal(await configs.inputValue(), 'retention.ms=-1\nsegment.ms=3600000\n')
  await examine(page)
  await press(page, 'Preview changes')
  await press(page, 'Apply')
  await prints('config describe topic open', /retention\.ms +-1.*segment\.ms +3600000/s)
  await page.context().close()
}

/** @param {Browser} browser */
async function singleSignOn (browser) {
  const page = await visit(browser, '')
  // The provider's pages would load a font from elsewhere.
  await page.route((url) => url.hostname !== 'localhost', (route) => route.abort())
  await press(page, 'Log in with Example')
  await page.getByPlaceholder('Enter any login').fill('ann')
  await page.getByPlaceholder('and password').fill('any')
  await press(page, 'Sign-in')
  const back = page.waitForRequest(/sso\/callback/)
  await press(page, 'Continue')
  assert.equal(page.url(), `${consoles[0]}/console/topics`, await page.locator('body').innerText())
  assert.match(await page.locator('body').innerText(), /^(?!.*bob-).*ann.*Log out.*ann-orders/s)
  // Another browser cannot finish this login.
  assert.equal((await fetch((await back).url(), { redirect: 'manual' })).status, 400)
  await page.context().close()
}

/** @param {Browser} browser */
async function main (browser) {
  await startProvider()
  await startCluster()
  await check('logins', () => logins(browser))
  await check('two users', twoUsers)
  await check('forms without script, and without the right', async () => {
    const [page, ofBob] = await Promise.all(['admin', 'bob'].map((user) => visit(browser, user, { javaScriptEnabled: false })))
    await sendAll(page, 0, async () => {}, (address, form) => refuse(ofBob, page, address, form))
    await Promise.all([page, ofBob].map((it) => it.context().close()))
  })
  /** @type {[string, import('playwright-core').BrowserContextOptions][]} */
  const ways = [
    ['forms', { viewport: { width: 1280, height: 844 } }],
    ['forms on a phone', { viewport: { width: 390, height: 844 }, colorScheme: 'dark' }]
  ]
  for (const [index, [name, options]] of ways.entries()) {
    await check(name, async () => {
      const page = await visit(browser, 'admin', options)
      await sendAll(page, index + 1, examine)
      await page.context().close()
    })
  }
  await check('a stale plan', () => stalePlan(browser))
  await check('concurrent edits', () => concurrentEdits(browser))
  await check('single sign-on', () => singleSignOn(browser))
}

withBrowser(main)
