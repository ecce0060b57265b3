// What the pages do with JavaScript: they follow the cluster, obey the keyboard, and ask
// in dialogs. Everything here is an addition: each page works without it.

const base = document.body.dataset.base
const $ = (selector, root = document) => root.querySelector(selector)
const $$ = (selector, root = document) => [...root.querySelectorAll(selector)]

// ---- live: an event says that there is something new, the page is fetched again ----

const pill = $('#live'), age = $('#age')
const silence = 5000 // ms after which a server of which nothing is heard is away: it says something every 2 s
const limit = 10000 // ms for each request
let frozen = false, fetching = null, again = false, lastFetch = 0
let heard = Date.now() // when the server last said something; 0: it refuses
let wanted = 0 // since when there is something new that is not shown; 0: all is
let shown = Date.now() // when what is shown was fetched

function showPill() {
  const now = Date.now()
  const live = now - heard < silence && !(wanted && now - wanted > silence)
  const [cls, text] = frozen ? ['frozen', 'Frozen'] : live ? ['', 'Live'] : ['wait', 'Reconnecting']
  pill.className = 'pill js ' + cls
  if (pill.lastElementChild.textContent !== text) pill.lastElementChild.textContent = text
  age.hidden = !frozen && (live || now - shown < silence)
  document.body.classList.toggle('away', !frozen && !age.hidden)
  const seconds = Math.round((now - shown) / 1000), of = $('footer time')?.textContent
  if (!age.hidden && of) age.textContent = `Data from ${of}, ${seconds < 100 ? seconds + ' s' : Math.round(seconds / 60) + ' min'} old`
}

// read fetches a page that nobody sees, for parts of it. It says so, and what is shown once
// waits for a page that somebody opens.
async function read(url, control = new AbortController()) {
  const timer = setTimeout(() => control.abort(), limit)
  try {
    const answer = await fetch(url, { headers: { Accept: 'text/html', 'X-Nsqadmin-Part': '1' }, signal: control.signal })
    return new DOMParser().parseFromString(await answer.text(), 'text/html')
  } finally {
    clearTimeout(timer)
  }
}

async function refresh(url = location.href) {
  if (fetching) { again = true; return }
  fetching = new AbortController()
  const live = !frozen // or somebody has typed a filter on a frozen page
  try {
    const fresh = await read(url, fetching)
    lastFetch = Date.now()
    if (url !== location.href || live && frozen || !$('#main', fresh)) return // or a proxy answers for us
    localTimes(fresh)
    const focused = document.activeElement
    for (const part of $$('[data-live]')) {
      const now = fresh.getElementById(part.id)
      if (now) morph(part, now)
    }
    morph($('footer'), $('footer', fresh))
    document.title = fresh.title
    shown = lastFetch
    wanted = 0
    dress()
    showPill()
    if (focused?.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true }) // its row has moved
  } catch (e) {
    if (!(e instanceof TypeError) && e.name !== 'AbortError') throw e // the server is away: the pill says so
  } finally {
    fetching = null
    if (again) { again = false; soon() }
  }
}

let timer = 0, leaving = 0 // until when a form has been sent, and its answer is waited for
function soon() {
  if (frozen || Date.now() < leaving || document.hidden || timer || $('dialog[open]')) return
  wanted ||= Date.now()
  timer = setTimeout(() => { timer = 0; if (!frozen) refresh() }, Math.max(0, lastFetch + 950 - Date.now()))
}

// morph makes old like fresh, keeping elements, and so focus, selection and what somebody
// has typed, opened or ticked. Children with data-key are matched by it.
function morph(old, fresh) {
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && name !== 'open') old.removeAttribute(name)
  }
  for (const { name, value } of fresh.attributes) {
    if (name !== 'open' && old.getAttribute(name) !== value) old.setAttribute(name, value)
  }
  if (old.matches('select, textarea')) return
  const keyed = new Map()
  for (const child of old.children) if (child.dataset.key) keyed.set(child.dataset.key, child)
  let at = old.firstChild
  for (const want of [...fresh.childNodes]) {
    const key = want.nodeType === 1 && want.dataset.key
    if (key && keyed.has(key)) {
      const have = keyed.get(key)
      keyed.delete(key)
      if (have === at) at = at.nextSibling
      else old.insertBefore(have, at)
      morph(have, want)
    } else if (!key && at && at.nodeType === want.nodeType && at.nodeName === want.nodeName && !(at.nodeType === 1 && at.dataset.key)) {
      if (at.nodeType === 1) morph(at, want)
      else if (at.data !== want.data) at.data = want.data
      at = at.nextSibling
    } else {
      old.insertBefore(document.importNode(want, true), at)
    }
  }
  while (at) { const next = at.nextSibling; at.remove(); at = next }
  for (const left of keyed.values()) left.remove()
}

// A page that nobody sees listens to nothing: browsers keep few connections to a host.
// A connection on which nothing comes is made anew. Browsers do not notice that it is dead,
// as after a sleep, or when a network goes without a word.
let source = null, begun = 0
function listen(anew) {
  const silent = Date.now() - Math.max(begun, heard) > silence
  if (source && (document.hidden || anew === true || silent)) {
    source.close()
    source = null
    fetching?.abort()
  }
  if (!source && !document.hidden) {
    begun = Date.now()
    wanted = 0
    source = new EventSource(base + '/api/events')
    source.onopen = () => { hear(); soon() }
    source.onerror = () => { heard = 0; showPill() }
    source.addEventListener('view', () => { hear(); soon() })
    source.addEventListener('heartbeat', hear)
  }
  if (document.hidden && !frozen && Date.now() - lastFetch > 30000) entitle()
  showPill()
}

// entitle lets the tab of a page that nobody sees say whether all is well.
async function entitle() {
  lastFetch = Date.now()
  try {
    document.title = (await read(location.href)).title
  } catch {
    document.title = '✖ nsqadmin is unreachable'
  }
}
function hear() {
  heard = Date.now()
  showPill()
}
if (!('frozen' in document.body.dataset)) {
  pill.hidden = false
  listen()
  setInterval(listen, 1000)
  document.addEventListener('visibilitychange', listen)
  addEventListener('focus', listen)
  addEventListener('online', () => listen(true))
  pill.onclick = freeze
  addEventListener('pagehide', () => source?.close())
  addEventListener('pageshow', e => { if (e.persisted) location.reload() })
}
function freeze() {
  if (pill.hidden) return
  frozen = !frozen
  wanted = 0
  showPill()
  soon()
}

// ---- small things ----

// Times are in UTC from the server.
function localTimes(root) {
  for (const t of $$('time[datetime]', root)) {
    const d = new Date(t.dateTime)
    const day = d.toDateString() === new Date().toDateString() ? '' : d.toLocaleDateString([], { month: 'short', day: 'numeric' }) + ' '
    t.textContent = day + d.toLocaleTimeString([], { hour12: false })
  }
  for (const u of $$('.utc', root)) u.textContent = ''
}

// dress does what must be done again to parts that have come anew.
function dress() {
  for (const b of $$('.js[hidden]')) if (b.id !== 'live' && b.id !== 'age') b.hidden = false
  chosen()
  point()
}

function chosen() {
  const text = $('#chosen')
  if (!text) return
  const n = $$('input[name=name]:checked, input[name=message]:checked').length
  text.textContent = n ? `${n} selected:` : text.dataset.none
}

document.addEventListener('change', e => {
  if (e.target.matches('[data-all]')) for (const box of $$('input[name=name], input[name=message]:enabled')) box.checked = e.target.checked
  chosen()
})

$('#theme').onsubmit = e => {
  e.preventDefault()
  const root = document.documentElement
  const dark = matchMedia('(prefers-color-scheme: dark)').matches
  const shown = root.dataset.theme || (dark ? 'dark' : 'light')
  const next = shown === 'dark' ? 'light' : 'dark'
  root.dataset.theme = next
  document.cookie = `theme=${next}; path=${base || '/'}; max-age=31536000; samesite=lax`
}

// Filter boxes act while somebody types.
let typing = 0
document.addEventListener('input', e => {
  if (e.target.matches('[data-want]')) fence(e.target)
  if (!e.target.matches('[data-auto]')) return
  clearTimeout(typing)
  typing = setTimeout(() => {
    const form = e.target.form, query = new URLSearchParams(location.search)
    query.delete('page')
    for (const [k, v] of new FormData(form)) v ? query.set(k, v) : query.delete(k)
    history.replaceState(null, '', '?' + query)
    refresh()
  }, 200)
})

document.addEventListener('click', async e => {
  const copy = e.target.closest('[data-copy]')
  if (copy) {
    const was = copy.textContent
    try {
      await navigator.clipboard.writeText(copy.dataset.copy)
      copy.textContent = 'Copied'
    } catch {
      copy.textContent = copySelected(copy.dataset.copy) ? 'Copied' : 'Copy failed'
      copy.focus()
    }
    setTimeout(() => { copy.textContent = was }, 1200)
    return
  }
  if (!e.target.closest('.do details')) closeMenus()
  const link = e.target.closest('a[href*="confirm="]')
  if (link && !e.metaKey && !e.ctrlKey && !e.shiftKey) {
    e.preventDefault()
    ask(link.href)
  }
})

// copySelected is how to copy on a page that came by plain HTTP, which has no clipboard.
function copySelected(text) {
  const box = document.createElement('textarea')
  box.value = text
  document.body.append(box)
  box.select()
  const done = document.execCommand('copy')
  box.remove()
  return done
}

function closeMenus(but) {
  let any = false
  for (const d of $$('.do details[open]')) if (d !== but) { d.open = false; any = true }
  return any
}

document.addEventListener('submit', e => {
  const form = e.target, button = e.submitter
  if (button?.name === 'confirm') {
    e.preventDefault()
    const query = new URLSearchParams(new FormData(form))
    query.set('confirm', button.value)
    ask(form.getAttribute('action') + '?' + query) // form.action may be a field
  } else if (button && (form.dataset.wait || form.getAttribute('method') === 'post' && button.matches('.btn'))) {
    // An nsqd that hangs holds the answer up: the button says that something is going on.
    leaving = Date.now() + limit
    setTimeout(() => { button.disabled = true })
    setTimeout(() => { button.textContent = form.dataset.wait || 'Working…' }, form.dataset.wait ? 0 : 300)
  }
})

// ask shows the page of a confirmation as a dialog.
async function ask(url) {
  closeMenus()
  let section
  try {
    section = $('#confirm', await read(url))
  } catch { /* then the page itself */ }
  if (!section) { location.href = url; return }
  $('dialog[open]')?.close()
  const dialog = document.createElement('dialog')
  dialog.setAttribute('aria-labelledby', 'confirm-title')
  dialog.append(document.importNode(section, true))
  document.body.append(dialog)
  dialog.onclose = () => { dialog.remove(); soon() }
  const cancel = $('[data-cancel]', dialog)
  cancel.onclick = e => { e.preventDefault(); dialog.close() }
  const want = $('[data-want]', dialog)
  if (want) fence(want)
  dialog.showModal()
  cancel.focus()
}

// fence lets a form go only once what it asks for has been typed.
function fence(input) {
  $('button.btn', input.form).disabled = input.value !== input.dataset.want
}
for (const want of $$('[data-want]')) fence(want)

// ---- the value under the pointer ----

const cursor = document.createElement('i'), tip = document.createElement('span')
cursor.className = 'cursor'
tip.className = 'tip'
let pointer = null
document.addEventListener('pointermove', e => { pointer = e; point() })
addEventListener('scroll', () => { pointer = null; point() }, { passive: true })

function point() {
  const field = pointer && document.elementFromPoint(pointer.clientX, pointer.clientY)?.closest('.field[data-values]')
  if (!field) { cursor.remove(); tip.remove(); return }
  const data = field.dataset, values = data.values.split(','), box = field.getBoundingClientRect()
  const x = Math.min(1, Math.max(0, (pointer.clientX - box.left) / box.width))
  const value = values[Math.round(x * (values.length - 1))]
  const at = new Date(+data.from + x * (data.to - data.from))
  const number = value === '' ? 'unknown' : (+value).toLocaleString('en', { maximumFractionDigits: +value < 10 ? 2 : 0 }) + data.unit
  tip.textContent = number + ' at ' + at.toLocaleTimeString([], { hour12: false })
  cursor.style.cssText = `left:${pointer.clientX}px;top:${box.top}px;height:${box.height}px`
  document.body.append(cursor, tip)
  const half = tip.offsetWidth / 2 + 6
  tip.style.cssText = `left:${Math.min(innerWidth - half, Math.max(half, pointer.clientX))}px;top:${box.top - 22}px`
}

// ---- keyboard ----

// Keys look and move. None changes anything: somebody may type where no box has the focus.

const places = { o: '/', t: '/topics', h: '/channels', n: '/nodes', c: '/cluster', l: '/lookup', a: '/activity' }
let going = 0

$('#help').onclick = () => $('#keys').showModal()

document.addEventListener('keydown', e => {
  if (e.ctrlKey || e.metaKey || e.altKey || $('dialog[open]')) return
  if (e.key === 'Escape') {
    if (!closeMenus() && e.target.matches('input, textarea')) e.target.blur()
    return
  }
  if (e.target.matches('input:not([type=checkbox]), textarea, select')) return
  if (going && e.timeStamp - going < 1500 && places[e.key]) { // as pressed, however busy the page is
    going = 0
    location.href = base + places[e.key]
    return
  }
  going = 0
  switch (e.key) {
    case 'g': going = e.timeStamp; return
    case '/': {
      const box = $('[data-search]')
      if (box) { box.focus(); box.select() } else location.href = base + '/topics'
      break
    }
    case 'j': case 'k': step(e.key === 'j' ? 1 : -1); break
    case '?': $('#keys').showModal(); break
    case ' ':
      if (e.target.closest('button, a, summary, input')) return
      freeze()
      break
    default: return
  }
  e.preventDefault()
})

// step moves the focus to the link of the next or previous row; Enter opens it.
function step(by) {
  const links = $$('.open, .fold > summary')
  const here = links.indexOf(document.activeElement)
  const next = links[here < 0 ? (by > 0 ? 0 : links.length - 1) : Math.min(links.length - 1, Math.max(0, here + by))]
  next?.focus()
  next?.scrollIntoView({ block: 'nearest' })
}

$('.top [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' })
localTimes(document)
dress()
