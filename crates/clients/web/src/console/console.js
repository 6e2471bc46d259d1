/* eslint-env browser */
// Times in one zone for input and output, and pages that stay up to date. Without this file, all times are UTC.
const NEW_EVERY = 5000
const DAY = 86400000
const ZONE_KEY = 'milena-time-zone'
const BROWSER_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'UTC'
/** The dates and times without an offset that the server accepts. */
const WALL_CLOCK = /^@?(\d{4})[-/](\d+)[-/](\d+)(?:[Tt ](\d+):(\d+)(?::(\d+))?(?:[.,]\d+)?)?$/
let readAt = Date.now()
let zone = BROWSER_ZONE
try {
  if (localStorage.getItem(ZONE_KEY) === 'UTC') zone = 'UTC'
} catch {
  // Storage is blocked, so the switch lasts for one page.
}

/** @param {number} ms */
function age (ms) {
  const steps = [[1000, 's'], [60000, 'min'], [3600000, 'h'], [86400000, 'days']]
  const [length, unit] = steps.filter(([length], i) => ms >= 2 * length || i === 0).pop()
  return `${Math.max(0, Math.floor(ms / length))} ${unit} ago`
}

/**
 * How far the zone is ahead of UTC at an instant, in milliseconds.
 * @param {number} at
 */
function offsetAt (at) {
  return zone === 'UTC' ? 0 : Math.round(-new Date(at).getTimezoneOffset()) * 60000
}

/**
 * Such as -05:00. Unlike an abbreviation, it is unambiguous and can be pasted into a field.
 * @param {number} offset
 */
function label (offset) {
  return offset === 0 ? 'UTC' : (offset < 0 ? '-' : '+') + new Date(Math.abs(offset)).toISOString().slice(11, 16)
}

/**
 * Such as 2026-11-25 08:00:00.123.
 * @param {number} at
 */
function wallClock (at) {
  return new Date(at + offsetAt(at)).toISOString().slice(0, -1).replace('T', ' ')
}

/**
 * Adds the offset that the zone has at a typed time. Other input is unchanged. A time that occurs twice means the first
 * occurrence, so that no record is skipped. The result is null for a time that a clock change skips.
 * @param {string} typed
 */
function withOffset (typed) {
  const text = typed.trim()
  const parts = text.match(WALL_CLOCK)
  if (!parts) return typed
  const [year, month, day, hour, minute, second] = parts.slice(1).map((part) => Number(part ?? 0))
  const wall = Date.UTC(year, month - 1, day, hour, minute, second)
  const offset = [offsetAt(wall - DAY), offsetAt(wall + DAY)].find((offset) => offsetAt(wall - offset) === offset)
  return offset === undefined ? null : `${text}${parts[4] ? '' : ' 00:00'} ${label(offset)}`
}

/** @param {HTMLInputElement} input */
function validate (input) {
  input.setCustomValidity(withOffset(input.value) === null ? `This time does not exist in ${zone}.` : '')
}

function localize () {
  const today = wallClock(Date.now()).slice(0, 10)
  for (const time of document.querySelectorAll(`time[datetime]:not([data-zone="${zone}"])`)) {
    // While the page loads, the parser may have yet to append the rest of the text.
    if (!time.title && !time.textContent.endsWith('UTC')) continue
    const at = Date.parse(time.dateTime)
    if (Number.isNaN(at) || Number.isNaN(new Date(at + DAY).getTime())) continue
    const [clock, isExact] = [wallClock(at), time.classList.contains('exact')]
    const isToday = clock.startsWith(today)
    const shown = `${clock.slice(isToday ? 11 : 0, isExact ? undefined : -4)} ${label(offsetAt(at))}`
    const text = isExact ? shown : `${shown}, ${age(Date.now() - at)}`
    if (time.textContent !== text) time.textContent = text
    time.classList.toggle('today', isToday)
    time.title = time.dateTime
    // Times with an age are updated every second.
    if (isExact) time.dataset.zone = zone
  }
  // A field is converted only once its label names the zone.
  for (const input of document.querySelectorAll(`input[data-time]:not([data-zone="${zone}"])`)) {
    const name = input.closest('label, div').querySelector('.zone-name')
    if (!name) continue
    name.textContent = input.dataset.zone = zone
    // A submitted time keeps its instant. Its offset is hidden if that is the zone's, so that editing the date works.
    if (input.value === (input.dataset.shown ?? input.defaultValue)) {
      const sent = WALL_CLOCK.test(input.defaultValue) ? inUtc(input.defaultValue) : input.defaultValue
      const bare = sent.replace(/ \S+$/, '')
      input.value = input.dataset.shown = withOffset(bare) === sent ? bare : sent
    }
    validate(input)
  }
  const place = document.querySelector('header .zone:not(:has(select))')
  if (place?.nextElementSibling && BROWSER_ZONE !== 'UTC') addSwitch(place)
}

/**
 * Labels a time from a URL, which the server has read as UTC.
 * @param {string} text
 */
function inUtc (text) {
  return `${text}${text.includes(':') ? '' : ' 00:00'} UTC`
}

/** @param {Element} place */
function addSwitch (place) {
  const [text, name, select] = ['label', 'span', 'select'].map((tag) => document.createElement(tag))
  name.textContent = 'Time zone'
  select.append(...[BROWSER_ZONE, 'UTC'].map((it) => new Option(it, it, false, it === zone)))
  select.addEventListener('change', () => {
    zone = select.value
    localize()
    localStorage.setItem(ZONE_KEY, zone)
  })
  text.className = 'zone'
  text.append(name, select)
  place.replaceWith(text)
}

document.addEventListener('input', ({ target }) => {
  if (target.matches('input[data-zone]')) validate(target)
})
document.addEventListener('formdata', ({ target, formData }) => {
  for (const input of target.querySelectorAll('input[data-zone]')) formData.set(input.name, withOffset(input.value))
}, true)

function isBusy () {
  const isTyping = document.activeElement?.matches('#main :is(input, select, button, textarea)')
  return isTyping || String(document.getSelection()) !== ''
}

/**
 * Unknown must never look healthy. The next update replaces everything that this changes in the content.
 * @param {string} reason
 */
function markStale (reason) {
  const late = document.getElementById('late')
  const text = `${reason} This page has been stale since ${wallClock(readAt).slice(0, -4)} ${label(offsetAt(readAt))}.`
  // Screen readers announce every assignment.
  if (late.textContent !== text) late.textContent = text
  if (document.body.classList.contains('stale')) return
  document.body.classList.add('stale')
  const verdict = document.querySelector('.verdict h1')
  if (verdict) {
    verdict.textContent = 'Cluster health is unknown'
    document.querySelector('.verdict + p:has(.well)')?.remove()
  }
  document.title = `Stale: ${verdict?.textContent ?? document.title}`
  for (const state of document.querySelectorAll('#main .state.well')) state.textContent = '? unknown'
}

let isRenewing = false
async function renew () {
  if (!document.body || !('live' in document.body.dataset) || document.hidden || isRenewing) return
  isRenewing = true
  try {
    const response = await fetch(location.href, { headers: { accept: 'text/html' }, signal: AbortSignal.timeout(15000) })
    // The session has ended.
    if (response.redirected && !isBusy()) return location.assign(response.url)
    const page = new DOMParser().parseFromString(await response.text(), 'text/html')
    const [now, next] = [document.getElementById('main'), page.getElementById('main')]
    if (!next) {
      // Such as the error page of a proxy.
      markStale(`The console is unreachable (HTTP ${response.status}).`)
    } else if (!isBusy()) {
      const focused = now.contains(document.activeElement) ? document.activeElement.getAttribute('href') : null
      now.innerHTML = next.innerHTML
      document.title = page.title
      if (focused) now.querySelector(`a[href="${CSS.escape(focused)}"]`)?.focus()
      readAt = Date.now()
      document.body.classList.remove('stale')
      document.getElementById('late').textContent = ''
    } else if (page.title !== document.title) {
      // The verdict has changed, the page now fails, or it is already marked as stale.
      markStale('Updates are paused while you use a field or select text.')
    }
  } catch {
    markStale('The console is unreachable.')
  } finally {
    isRenewing = false
  }
  localize()
}

// A double click must not write a record twice.
let isSent = false
document.addEventListener('submit', (event) => {
  if (event.target.method !== 'post') return
  if (isSent) event.preventDefault()
  isSent = true
  setTimeout(() => { isSent = false }, 3000)
})
addEventListener('pageshow', () => { isSent = false })

// What a form has done is said once, and is no part of the address to share.
const address = new URL(location.href)
if (address.searchParams.has('done')) {
  address.searchParams.delete('done')
  history.replaceState(null, '', address)
}

// On a phone, the menu is one row that scrolls.
function revealCurrentPage () {
  const link = document.querySelector('.menu [aria-current]')
  link?.parentElement.scrollTo(link.offsetLeft + (link.offsetWidth - innerWidth) / 2, 0)
}

document.addEventListener('DOMContentLoaded', revealCurrentPage)
revealCurrentPage()
document.addEventListener('DOMContentLoaded', localize)
localize()
setInterval(localize, 1000)
setInterval(renew, NEW_EVERY)
document.addEventListener('visibilitychange', renew)
